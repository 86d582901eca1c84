"""Stands in for a payment API. It declines the card `stolen`, and answers the card `busy` with one 429."""

_throttled = set()


class TooManyRequests(Exception):
    retry_after = 1


class Declined(Exception):
    pass


def charge(order):
    if order.card == "stolen":
        raise Declined("the card was declined")
    if order.card == "busy" and order.id not in _throttled:
        _throttled.add(order.id)
        raise TooManyRequests
