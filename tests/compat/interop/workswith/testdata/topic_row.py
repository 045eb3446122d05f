"""topic_row.py BROKER TOPIC runs `kaskade admin` without a terminal, and prints the topic's row once all cells are loaded."""
import asyncio
import sys

from kaskade.admin import LOADING_METRIC, KaskadeAdmin


async def main(broker, topic):
    app = KaskadeAdmin({"bootstrap.servers": broker})
    async with app.run_test(size=(160, 40)) as pilot:
        table = app.query_one("#topics-table")
        while topic not in table.rows or LOADING_METRIC in table.get_row(topic):
            await pilot.pause(0.5)
        row = [f"{column.label}={cell}" for column, cell in zip(table.ordered_columns, table.get_row(topic))]
    print(*row)


asyncio.run(main(*sys.argv[1:]))
