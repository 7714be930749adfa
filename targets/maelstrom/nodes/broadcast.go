// A node for the workload broadcast. It sends each message to all other nodes, again and again until they acknowledge it.
package main

import (
	"encoding/json"
	"os"
	"sync"
	"time"
)

type message struct {
	Src  string `json:"src"`
	Dest string `json:"dest"`
	Body struct {
		Type     string   `json:"type"`
		ID       int      `json:"msg_id"`
		NodeIDs  []string `json:"node_ids"`
		Message  int      `json:"message"`
		Messages []int    `json:"messages"`
	} `json:"body"`
}

type object = map[string]any

var (
	lock   sync.Mutex
	self   string
	seen   = map[int]bool{}
	unsent = map[string]map[int]bool{} // for each other node, what it has not acknowledged
	output = json.NewEncoder(os.Stdout)
)

func send(dest string, body object) {
	output.Encode(object{"src": self, "dest": dest, "body": body})
}

func list(set map[int]bool) []int {
	all := []int{}
	for element := range set {
		all = append(all, element)
	}
	return all
}

func gossip() {
	for range time.Tick(200 * time.Millisecond) {
		lock.Lock()
		for peer, messages := range unsent {
			if len(messages) > 0 {
				send(peer, object{"type": "gossip", "messages": list(messages)})
			}
		}
		lock.Unlock()
	}
}

func handle(request message) {
	body := request.Body
	reply := object{"type": body.Type + "_ok", "in_reply_to": body.ID}
	switch body.Type {
	case "init":
		self = request.Dest
		for _, node := range body.NodeIDs {
			unsent[node] = map[int]bool{}
		}
		delete(unsent, self)
	case "broadcast":
		seen[body.Message] = true
		for _, messages := range unsent {
			messages[body.Message] = true
		}
	case "read":
		reply["messages"] = list(seen)
	case "gossip":
		for _, element := range body.Messages {
			seen[element] = true
		}
		reply["messages"] = body.Messages
	case "gossip_ok":
		for _, element := range body.Messages {
			delete(unsent[request.Src], element)
		}
		return
	}
	send(request.Src, reply)
}

func main() {
	go gossip()
	for input := json.NewDecoder(os.Stdin); ; {
		var request message
		if input.Decode(&request) != nil {
			return
		}
		lock.Lock()
		handle(request)
		lock.Unlock()
	}
}
