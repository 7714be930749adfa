"""Prints the accounts whose last balance is not the sum of their deposits."""

import collections
import json
import sys
from pathlib import Path

certain = collections.Counter()
possible = collections.Counter()
balances = {}
for operation in map(json.loads, Path(sys.argv[1]).read_text().splitlines()):
    account = operation["value"]["account"]
    if operation["f"] == "deposit":
        certain[account] += operation["type"] == "ok"
        possible[account] += operation["type"] != "fail"
    elif operation["type"] == "ok":
        balances[account] = (operation["result"] or {}).get("number", 0)

for account, balance in balances.items():
    if not certain[account] <= balance <= possible[account]:
        print(f"account={account} has {balance}")
