"""Prints pydantic-order.json. Generated with Pydantic 2.13."""
import json
from datetime import datetime
from decimal import Decimal
from enum import Enum
from typing import Generic, Literal, TypeVar

from pydantic import BaseModel, Field

T = TypeVar("T")


class Status(str, Enum):
    open = "open"
    paid = "paid"


class Card(BaseModel):
    kind: Literal["card"]
    digits: str = Field(pattern=r"^\d{4}$")


class Cash(BaseModel):
    kind: Literal["cash"]


class Page(BaseModel, Generic[T]):
    items: list[T]


class Order(BaseModel, extra="forbid"):
    total: Decimal = Decimal(0)
    tax: Decimal = Field(0, max_digits=5, decimal_places=2)
    weight: float = Field(0, multiple_of=0.1)
    status: Status = Status.open
    payment: Card | Cash = Field(None, discriminator="kind")
    position: tuple[int, str] | None = None
    tags: set[str] = set()
    counts: Page[int] | None = None
    placed: datetime | None = None
    parts: list["Order"] = []


print(json.dumps(Order.model_json_schema(), indent=2))
