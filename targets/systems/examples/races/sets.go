// Sets with a log, group commits and checkpoints. Build it with `go build sets.go`; sets.toml describes it.
package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const size, salt = 24, 0x5eed5eed5eed5eed

var (
	lock    sync.Mutex
	changed = sync.NewCond(&lock)
	// applied counts the entries that the records contain.
	entries, records  [][]byte
	applied, answered int
	bug               = os.Args[2]
	order             = binary.LittleEndian
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

//go:noinline
func encode(key, value uint64) []byte {
	return order.AppendUint64(order.AppendUint64(order.AppendUint64(nil, key), value), key*31+value+salt)
}

func add(key, value uint64) {
	lock.Lock()
	slot := len(entries)
	lock.Unlock()
	record := encode(key, value)

	lock.Lock()
	if bug != "race" || slot == len(entries) {
		slot, entries = len(entries), append(entries, nil)
	}
	entries[slot] = record
	for changed.Broadcast(); answered <= slot; {
		changed.Wait()
	}
	lock.Unlock()
}

func apply(index int) {
	lock.Lock()
	if it := entries[index]; order.Uint64(it[16:]) == order.Uint64(it)*31+order.Uint64(it[8:])+salt {
		records = append(records, it)
	}
	applied = index + 1
	lock.Unlock()
}

//go:noinline
func seal(batch [][]byte) []byte { return bytes.Join(batch, nil) }

func commit(journal *os.File) {
	for {
		for lock.Lock(); len(entries) == answered; {
			changed.Wait()
		}
		from, to, batch := answered, len(entries), entries[answered:]
		lock.Unlock()

		data := seal(batch)
		if bug == "group-commit" {
			to = len(entries)
		}
		must(must(journal.WriteAt(data, int64(from*size))), journal.Sync())
		for index := from; index < to; index++ {
			if bug == "checkpoint" {
				applied = index + 1
			}
			apply(index)
		}
		lock.Lock()
		answered = to
		changed.Broadcast()
		lock.Unlock()
	}
}

func checkpoint() {
	for os.Remove("state.new"); ; time.Sleep(300 * time.Millisecond) {
		lock.Lock()
		data := append(order.AppendUint64(make([]byte, 16), uint64(applied)), bytes.Join(records, nil)...)
		lock.Unlock()
		file := must(os.Create("state.new"))
		must(must(file.Write(data)), file.Sync())
		must(file.Close(), os.Rename("state.new", "state"))
	}
}

func serve(connection net.Conn) {
	defer connection.Close()
	for lines := bufio.NewScanner(connection); lines.Scan(); {
		var method string
		var key, value uint64
		var found []string
		must(fmt.Sscanf(lines.Text(), "%s /%d/%d", &method, &key, &value))
		for lines.Scan() && lines.Text() != "" {
		}

		if method == "POST" {
			add(key, value)
		} else {
			lock.Lock()
			for _, it := range records {
				if order.Uint64(it) == key {
					found = append(found, fmt.Sprint(order.Uint64(it[8:])))
				}
			}
			lock.Unlock()
		}
		body := "[" + strings.Join(found, ",") + "]"
		fmt.Fprintf(connection, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	}
}

func recordsIn(path string) [][]byte {
	data, _ := os.ReadFile(path)
	return slices.Collect(slices.Chunk(data[:len(data)/size*size], size))
}

func main() {
	must(0, os.Chdir(os.Args[1]))
	journal := must(os.OpenFile("log", os.O_RDWR|os.O_CREATE, 0o600))
	must(must(0, journal.Sync()), must(os.Open(".")).Sync())
	if state := recordsIn("state"); len(state) > 0 {
		applied, records = int(order.Uint64(state[0][16:])), state[1:]
	}
	for entries = recordsIn("log"); len(entries) < applied; {
		entries = append(entries, nil)
	}
	for answered = applied; answered < len(entries); answered++ {
		apply(answered)
	}

	go commit(journal)
	go checkpoint()
	listener := must(net.Listen("tcp4", ":8000"))
	for {
		go serve(must(listener.Accept()))
	}
}
