import os
from pathlib import Path

HERE = Path(__file__).parent
SECRET_KEY = "only for this example"
ALLOWED_HOSTS = ["127.0.0.1"]
INSTALLED_APPS = ["project"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
# With the health checks, a save gets no pooled connection that a restart of the database has ended.
DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": HERE / "answers.db", "CONN_HEALTH_CHECKS": True}
}
ROOT_URLCONF = os.environ.get("ROUTES", "project.blocking_views")
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"]},
}

NODE_URLS = os.environ.get("NODE_URLS", "http://127.0.0.1:4437").split(",")
WEIR_TOKEN = os.environ.get("WEIR_TOKEN")
CELERY_BROKER_URL = os.environ.get("REDIS_URL", "redis://127.0.0.1:6379")
