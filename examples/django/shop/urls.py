from django.urls import path
from django.views.decorators.http import require_GET, require_POST

from orders import views

urlpatterns = [
    path("orders", require_POST(views.create)),
    path("orders/<slug:reference>", require_GET(views.show)),
]
