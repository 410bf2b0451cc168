"""Asks the shop for the price of two drinks: python customer.py tea"""

import sys

import posthouse
from shop import Order, Quote

with posthouse.BlockingAgent("customer") as agent:
    try:
        print(agent.call("quote", Order(sys.argv[1], count=2), result_type=Quote))
    except posthouse.PosthouseError as error:
        sys.exit(f"{error.code}: {error}\ncall id: {error.call_id}")
