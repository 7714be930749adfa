# Reads history.jsonl and prints one line for each fault that was injected and repaired:
#
#   kind  result  outage  latency  before
#
# The result is `partly` if a node was unaffected. The outage is the longest time without a successful operation, the
# latency the median of successful operations that began during the fault, `before` the same shortly before the first fault;
# all in milliseconds. An operation that is still open when the fault is repaired may succeed because of the repair; it counts,
# since it was slow for its client.

function number(name) {
    return match($0, "\"" name "\":[0-9]+") ? substr($0, RSTART + length(name) + 3, RLENGTH - length(name) - 3) + 0 : -1
}

function median(list, count,    i, j, moved) {
    if (count == 0) return "-"
    for (i = 2; i <= count; i++) {
        moved = list[i]
        for (j = i - 1; j > 0 && list[j] > moved; j--) list[j + 1] = list[j]
        list[j + 1] = moved
    }
    return int(list[int((count + 1) / 2)])
}

function kind() {
    if (/"cut":/) return "partition"
    if (/"impair":/) return "packets"
    if (/"press":.*"freeze"/) return "pressure:freeze"
    if (/"press":.*"memory"/) return "pressure:memory"
    if (/"press":/) return "pressure:cpu"
    if (/"pause":/) return "pause"
    if (/"kill":/) return "kill"
    return ""
}

function finish(now) {
    if (now - last > outage) outage = now - last
    from[faults] = begin; to[faults] = now; gap[faults] = int(outage); name[faults] = open
    open = ""
}

{ now = number("time") / 1000000 }
/"invoke":/ { started[number("process")] = now }
/"complete":.*"ok":/ {
    process = number("process")
    calls++; at[calls] = started[process]; took[calls] = now - started[process]
    if (open != "" && now - last > outage) outage = now - last
    last = now
}
/"inject":.*"repair":/ {
    repaired = $0; sub(/.*"repair":\{"kind":"/, "", repaired); sub(/".*/, "", repaired)
    if (open != "" && index(open, repaired) == 1) finish(now)
}
/"inject":/ && !/"repair":/ && !/"start":/ && open == "" && kind() != "" {
    faults++; open = kind(); begin = now; last = now; outage = 0
    newest[open] = faults; result[faults] = "missing"
}
# The result of a fault waits for evidence, so it can follow the request for its repair.
/"injected":/ && !/"repair":/ && (kind() in newest) {
    result[newest[kind()]] = /was skipped/ ? "partly" : /"installed":/ ? "installed" : /"doubtful":/ ? "doubtful" : "skipped"
}
END {
    # The first calls wait for the start of the cluster, and those of the last second may be delayed by the fault.
    from[0] = from[1] - 5000; to[0] = from[1] - 1000
    for (fault = 0; fault <= faults; fault++) {
        count = 0
        for (call = 1; call <= calls; call++)
            if (at[call] >= from[fault] && at[call] < to[fault]) list[++count] = took[call]
        if (fault == 0) before = median(list, count)
        else print name[fault], result[fault], gap[fault], median(list, count), before
    }
}
