"""The two commands of a chaos run. They use the models, so this sets Django up."""

import os

import django

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
django.setup()
