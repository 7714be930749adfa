// An example of faults from a test in Go. Copy `fault` into your own tests, and run them with `tribunal up system.toml -- go test`.
package ledger

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"testing"
)

// fault injects faults, and repairs them when the test ends.
func fault(t *testing.T, faults ...string) {
	t.Helper()
	connection, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: os.Getenv("TRIBUNAL_SOCKET")})
	if err != nil {
		t.Fatalf("run the tests under `tribunal up`: %v", err)
	}

	lines := json.NewDecoder(connection)
	await := func() {
		for {
			var response map[string]string
			if err := lines.Decode(&response); err != nil {
				t.Fatalf("the cluster has ended: %v", err)
			}
			switch response["result"] {
			case "done":
				return
			case "installed", "waiting":
				t.Log(response)
			default:
				t.Error(response)
			}
		}
	}

	t.Cleanup(func() {
		defer connection.Close()
		connection.CloseWrite()
		await()
	})
	json.NewEncoder(connection).Encode(map[string][]string{"faults": faults})
	await()
}

func TestTheLedgerIsBusy(t *testing.T) {
	fault(t, "request:status=429:path=/limit")

	response, err := http.Get("http://" + os.Getenv("TRIBUNAL_HOST_LEDGER") + ":7000/limit")
	if err != nil || response.StatusCode != 429 {
		t.Fatal(response, err)
	}
}
