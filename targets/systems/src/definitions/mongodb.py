"""For MongoDB: `init IPS` forms the replica set, and `client IP W READ_CONCERN` executes operations.

`admin IP DATABASE COMMAND` sends a command in JSON to one member, and `documents IP` prints what that member has.
"""

import json
import sys
from typing import Any

from pymongo import MongoClient, WriteConcern, errors
from pymongo.read_concern import ReadConcern

# The codes by which a server that is not primary refuses a command.
NOT_PRIMARY = (10107, 13435)


def connect(ip: str) -> Any:
    return MongoClient(ip, directConnection=True, retryWrites=False, retryReads=False, serverSelectionTimeoutMS=500)


def init(ips: list[str]) -> None:
    admin = connect(ips[0]).admin
    if "setName" not in admin.command("hello"):
        members = [{"_id": number, "host": ip} for number, ip in enumerate(ips)]
        timing = {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500}
        admin.command("replSetInitiate", {"_id": "tribunal", "members": members, "settings": timing})
    # Until all members have caught up, the first fault would leave no majority.
    concern = WriteConcern(w=len(ips), wtimeout=5000)
    cluster: Any = MongoClient(ips, serverSelectionTimeoutMS=5000)
    cluster.get_database("tribunal", write_concern=concern).ready.insert_one({})
    if not all(connect(ip).admin.command("replSetGetStatus")["myState"] in (1, 2) for ip in ips):
        sys.exit("a member is neither primary nor secondary")


def execute(documents: Any, f: str, key: Any, value: Any) -> dict[str, Any]:
    if f == "read":
        return {"type": "ok", "value": (documents.find_one({"_id": key}) or {}).get("value")}
    if f == "cas":
        result = documents.update_one({"_id": key, "value": value[0]}, {"$set": {"value": value[1]}}, upsert=value[0] is None)
        if not result.matched_count and result.upserted_id is None:
            return {"type": "fail", "error": "another value"}
    elif f != "setup":
        documents.update_one({"_id": key}, {{"write": "$set", "add": "$push"}[f]: {"value": value}}, upsert=True)
    return {"type": "ok"}


def serve(ip: str, w: str, read: str) -> None:
    concern = WriteConcern(w=int(w) if w.isdigit() else w)
    documents = connect(ip).get_database("tribunal", write_concern=concern, read_concern=ReadConcern(read)).objects
    for op in map(json.loads, sys.stdin):
        try:
            result = execute(documents, op["f"], op.get("key"), op.get("value"))
        except errors.PyMongoError as error:
            details = getattr(error, "details", None) or {}
            # An error of the write concern comes after the write.
            is_refused = isinstance(error, errors.NotPrimaryError) and details.get("code") in NOT_PRIMARY and "ok" in details
            is_unsent = isinstance(error, (errors.ServerSelectionTimeoutError, errors.DuplicateKeyError))
            outcome = "fail" if is_refused or is_unsent or op["f"] == "read" else "info"
            result = {"type": outcome, "error": details.get("codeName", type(error).__name__)}
        print(json.dumps({"id": op["id"], **result}), flush=True)


if sys.argv[1] == "init":
    init(sys.argv[2].split(","))
elif sys.argv[1] == "admin":
    connect(sys.argv[2])[sys.argv[3]].command(json.loads(sys.argv[4]))
elif sys.argv[1] == "documents":
    for document in connect(sys.argv[2]).tribunal.objects.find(sort=[("_id", 1)]):
        print(document)
else:
    serve(*sys.argv[2:])
