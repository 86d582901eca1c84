from django.apps import AppConfig


class ActaConfig(AppConfig):
    name = "acta.django"
    label = "acta"
