"""walrus. A query combines indexes into keys with random names, so with several nodes it needs database 1."""

from redis import RedisError
from walrus import Database, IntegerField, Model, TextField

import contract


class Order(Model):
    __database__ = Database(contract.HOST, contract.PORT, contract.WHOLE_DATABASE,
                            socket_connect_timeout=2, socket_timeout=10)
    name = TextField(primary_key=True)
    half = TextField(index=True)
    number = IntegerField(index=True)


def save_and_find(half: str, number: int) -> None:
    name = f"{half}{number}"
    Order.create(name=name, half=half, number=number)
    found = [order.name for order in Order.query((Order.half == half) & (Order.number == number))]
    assert found == [name], f"{found} instead of {name}"


def main() -> None:
    contract.print_versions("walrus", "redis")
    for number in contract.rounds(0):
        save_and_find("first", number)
    contract.pause("halfway")
    for number in contract.rounds(3):
        contract.retry(RedisError, lambda: save_and_find("second", number))
    print("result each query found its model")
    contract.pause("finished")


if __name__ == "__main__":
    main()
