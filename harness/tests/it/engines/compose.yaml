# The bank of ../requests. The override file gives the ledger its bug.
services:
  ledger:
    build: .
    command: [python3, /bank.py, ledger, none, 0.0.0.0, ledger]
    expose: [7000]
  front:
    build: .
    command: [python3, /bank.py, front, none, 0.0.0.0, ledger]
    expose: [7000]
    depends_on: [ledger]
