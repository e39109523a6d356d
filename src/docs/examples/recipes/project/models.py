from django.db import models


class Answer(models.Model):
    name = models.TextField(unique=True)
    events = models.JSONField()
    state = models.TextField()
