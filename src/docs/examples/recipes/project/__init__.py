"""A Django project with three sets of views. The variable ROUTES chooses one."""
