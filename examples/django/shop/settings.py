import os

from shop.environment import database, required

SECRET_KEY = required("SECRET_KEY")
ALLOWED_HOSTS = os.environ.get("ALLOWED_HOSTS", "localhost,127.0.0.1").split(",")
DATABASES = {"default": database()}

INSTALLED_APPS = ["kelpie.django", "orders", "reports"]
MIDDLEWARE = ["django.middleware.common.CommonMiddleware"]  # checks ALLOWED_HOSTS
ROOT_URLCONF = "shop.urls"
TIME_ZONE = "UTC"
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"  # prints each mail
ADMINS = ["staff@example.org"]

# KELPIE_API and KELPIE_TOKEN in the environment say how to reach the nodes.
KELPIE = {"name": "shop", "outbox": True}

# By default Django prints the error of a request only with DEBUG.
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "formatters": {"plain": {"format": "%(asctime)s %(levelname)s %(name)s: %(message)s"}},
    "handlers": {"stderr": {"class": "logging.StreamHandler", "formatter": "plain"}},
    "root": {"handlers": ["stderr"], "level": "INFO"},
    "loggers": {"django": {"handlers": []}},
}
