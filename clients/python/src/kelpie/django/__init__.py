"""Kelpie as a Django app.

Add "kelpie.django" to INSTALLED_APPS, declare tasks with `@kelpie.django.task` in the tasks.py of
your apps, and run them with `python manage.py kelpie_worker`.
"""

import django

from ._app import app

__all__ = ["Backend", "app", "task"]

if django.VERSION >= (6,):
    from ._backend import Backend
else:
    __all__.remove("Backend")

task = app.task
"""Declare a function as a task of the project's App. It takes the options of `App.task`.

Example::

    @kelpie.django.task(queue="mail")
    def welcome(user_id: int) -> None: ...

    welcome.enqueue_on_commit(user.pk)

The task's kind (job type) is module.function, unless you give a kind.
"""
