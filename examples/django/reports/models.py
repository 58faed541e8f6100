from django.db import models


class Report(models.Model):
    """A copy of the order book, for the accountants."""

    job_id = models.CharField(max_length=200, unique=True)
    complete = models.BooleanField(default=False)
    created_at = models.DateTimeField(auto_now_add=True)

    objects = models.Manager()


class Line(models.Model):
    report = models.ForeignKey(Report, on_delete=models.CASCADE)
    reference = models.CharField(max_length=50)
    cents = models.PositiveBigIntegerField()
    confirmed = models.BooleanField()

    objects = models.Manager()

    class Meta:
        constraints = (models.UniqueConstraint(fields=["report", "reference"], name="one_line"),)
