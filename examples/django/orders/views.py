from django import forms
from django.http import HttpRequest, JsonResponse
from django.shortcuts import get_object_or_404

from orders.checkout import SoldOut, place_order
from orders.models import Order, Product


class OrderForm(forms.Form):
    reference = forms.SlugField(max_length=50)
    email = forms.EmailField(max_length=254)
    product = forms.ModelChoiceField(Product.objects.all())
    quantity = forms.IntegerField(min_value=1, max_value=10_000)


def create(request: HttpRequest) -> JsonResponse:
    form = OrderForm(request.POST)
    if not form.is_valid():
        return JsonResponse({"errors": form.errors}, status=400)
    try:
        place_order(**form.cleaned_data)
    except SoldOut as error:
        return JsonResponse({"errors": {"quantity": [str(error)]}}, status=409)
    return JsonResponse({"reference": form.cleaned_data["reference"]}, status=202)


def show(request: HttpRequest, reference: str) -> JsonResponse:
    order = get_object_or_404(Order, reference=reference)
    return JsonResponse({"cents": order.cents, "confirmed": order.confirmed})
