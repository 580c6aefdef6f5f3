import io
import pkgutil

import numpy
import pandas

rates = pandas.read_csv(io.BytesIO(pkgutil.get_data(__name__, "rates.csv")), names=["Country", "Rate"])


def revenue(orders: pandas.DataFrame) -> dict:
    """Return the total revenue per country."""
    return (orders["Price"] * orders["Pieces"]).groupby(orders["Country"]).sum().to_dict()


def changes(prices: numpy.ndarray) -> numpy.ndarray:
    """Return the differences between consecutive prices."""
    return numpy.diff(prices)


def rate(country: str) -> float:
    return rates.set_index("Country")["Rate"][country]


class SoldOut(ValueError):
    def __init__(self, article: str) -> None:
        super().__init__(f"{article} is sold out")
        self.article = article


def buy(article: str) -> None:
    raise SoldOut(article)
