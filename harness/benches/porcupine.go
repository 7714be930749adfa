// Checks a generated history of registers with Porcupine, for `tribunal bench checkers --peer`. scripts/porcupine builds it.
package main

import (
	"bufio"
	"encoding/json"
	"log"
	"math"
	"os"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"
)

// The benchmark gives Tribunal's checkers the same limits.
const (
	timeLimit   = 60 * time.Second
	memoryLimit = 8 << 30
)

// The value of a register that was never written.
const unwritten = math.MinInt64

type arguments struct {
	Key                  int64
	Value, Expected, New *int64
}

type event struct {
	Invoke *struct {
		Process int64
		Call    struct{ Read, Write, Cas *arguments }
	}
	Complete *struct {
		Process int64
		Outcome struct {
			Ok   json.RawMessage
			Fail *struct{ Mismatch struct{ Found *int64 } }
		}
	}
}

// What an operation does to its register. A compare-and-set that failed has read the value that it found.
type step struct {
	key, seen, written     int64
	reads, writes, unknown bool
}

var model = porcupine.Model{
	Partition: byKey,
	Init:      func() any { return int64(unwritten) },
	Hash:      func(state any) uint64 { return uint64(state.(int64)) },
	Step: func(state, input, _ any) (bool, any) {
		step := input.(*step)
		if step.reads && step.seen != state.(int64) {
			return step.unknown, state
		}
		if step.writes {
			return true, step.written
		}
		return true, state
	},
}

func byKey(history []porcupine.Operation) (parts [][]porcupine.Operation) {
	places := map[int64]int{}
	for _, operation := range history {
		key := operation.Input.(*step).key
		if _, known := places[key]; !known {
			places[key] = len(parts)
			parts = append(parts, nil)
		}
		parts[places[key]] = append(parts[places[key]], operation)
	}
	return parts
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func value(written *int64) int64 {
	if written == nil {
		return unwritten
	}
	return *written
}

// Reads the operations. A write with an unknown outcome stays open to the end, and such a read is left out.
func read(path string) (history []porcupine.Operation) {
	file, err := os.Open(path)
	must(err)
	open := map[int64]porcupine.Operation{}
	lines := bufio.NewScanner(file)

	for now := int64(0); lines.Scan(); now++ {
		var line struct{ Event event }
		must(json.Unmarshal(lines.Bytes(), &line))

		if invoke := line.Event.Invoke; invoke != nil {
			var called step
			switch call := invoke.Call; {
			case call.Read != nil:
				called = step{key: call.Read.Key, reads: true}
			case call.Write != nil:
				called = step{key: call.Write.Key, writes: true, written: value(call.Write.Value)}
			case call.Cas != nil:
				called = step{key: call.Cas.Key, reads: true, seen: value(call.Cas.Expected), writes: true, written: value(call.Cas.New)}
			default:
				log.Fatalf("line %d has no call to a register", now+1)
			}
			open[invoke.Process] = porcupine.Operation{Input: &called, Call: now}
		}

		if complete := line.Event.Complete; complete != nil {
			operation := open[complete.Process]
			operation.Return = now
			called := operation.Input.(*step)
			switch outcome := complete.Outcome; {
			case outcome.Fail != nil:
				*called = step{key: called.key, reads: true, seen: value(outcome.Fail.Mismatch.Found)}
			case outcome.Ok == nil && !called.writes:
				continue
			case outcome.Ok == nil:
				called.unknown, operation.Return = true, math.MaxInt64
			case !called.writes:
				var reply struct{ Read *int64 }
				must(json.Unmarshal(outcome.Ok, &reply))
				called.seen = value(reply.Read)
			}
			history = append(history, operation)
		}
	}
	must(lines.Err())
	return history
}

func peakMemory() int64 {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return usage.Maxrss << 10
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("give the path of one history.jsonl")
	}
	history := read(os.Args[1])

	began := time.Now()
	verdicts := make(chan string)
	go func() {
		verdicts <- map[bool]string{true: "valid", false: "invalid"}[porcupine.CheckOperations(model, history)]
	}()
	go func() {
		for time.Since(began) < timeLimit && peakMemory() < memoryLimit {
			time.Sleep(50 * time.Millisecond)
		}
		verdicts <- "unknown"
	}()

	verdict := <-verdicts
	result := map[string]any{"name": "Porcupine", "verdict": verdict, "seconds": time.Since(began).Seconds(), "memory": peakMemory()}
	must(json.NewEncoder(os.Stdout).Encode(result))
}
