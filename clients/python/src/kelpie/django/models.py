"""Empty, but needed: Django sends post_migrate only to apps that have a module `models`."""
