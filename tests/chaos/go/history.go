package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
)

// event is one line of a history; tests/chaos/history.py explains the fields.
type event struct {
	Event     string `json:"event"`
	Operation int    `json:"operation"`
	Process   int    `json:"process"`
	At        int64  `json:"at"`
	Kind      string `json:"kind"`
	Key       string `json:"key"`
	Value     string `json:"value"`
	Condition string `json:"condition"`
	Expected  *int64 `json:"expected"`
	Level     string `json:"level"`
	Held      *bool  `json:"held"`
	Version   *int64 `json:"version"`
	Replayed  bool   `json:"replayed"`
}

func orNone(version *int64) int64 {
	if version == nil {
		return none
	}
	return *version
}

// read returns the operations of each key that must be linearizable. These are the answered linearizable reads, and all
// writes except the ones that certainly had no effect. Other reads are only used to find the versions of values.
func read(lines io.Reader) (map[string][]porcupine.Operation, error) {
	open := map[int]event{}
	keys := map[string]*keyHistory{}
	scanner := bufio.NewScanner(lines)
	scanner.Buffer(nil, 1<<20)
	for number := 1; scanner.Scan(); number++ {
		var e event
		if err := json.Unmarshal(scanner.Bytes(), &e); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		switch e.Event {
		case "invoke":
			open[e.Operation] = e
		case "ok", "info", "fail":
			invoked, known := open[e.Operation]
			if !known {
				return nil, fmt.Errorf("line %d: operation %d was not invoked", number, e.Operation)
			}
			delete(open, e.Operation)
			of(keys, invoked.Key).add(invoked, e)
		}
	}
	for _, invoked := range open { // without an outcome when the history ended
		of(keys, invoked.Key).add(invoked, event{Event: "info"})
	}
	operations := map[string][]porcupine.Operation{}
	for key, history := range keys {
		operations[key] = history.resolve()
	}
	return operations, scanner.Err()
}

func of(keys map[string]*keyHistory, key string) *keyHistory {
	if keys[key] == nil {
		keys[key] = &keyHistory{versions: map[string]int64{}, seenBy: map[string]int64{}}
	}
	return keys[key]
}

// keyHistory has the operations and the known versions of one key.
type keyHistory struct {
	operations []porcupine.Operation
	versions   map[string]int64 // known version of each value
	seenBy     map[string]int64 // time of the first answer to a linearizable read of each value
	refusals   []int64          // versions for which conditions failed; the constant none for a replayed answer
}

func (k *keyHistory) add(invoked, ended event) {
	in := input{invoked.Kind, invoked.Value, invoked.Condition, orNone(invoked.Expected)}
	out := output{Known: ended.Event == "ok", Held: true, Version: orNone(ended.Version)}
	returned := ended.At
	switch {
	case ended.Event == "fail":
		return
	case invoked.Kind == "get":
		if !out.Known {
			return
		}
		out.Present, out.Value = ended.Version != nil, ended.Value
		if out.Present {
			k.versions[out.Value] = out.Version
		}
		if invoked.Level != "linearizable" {
			return
		}
		if before, seen := k.seenBy[out.Value]; out.Present && (!seen || returned < before) {
			k.seenBy[out.Value] = returned
		}
	case !out.Known:
		returned = math.MaxInt64
	case ended.Held != nil && !*ended.Held && ended.Replayed:
		out.Held, out.Replayed = false, true
		k.refusals = append(k.refusals, none)
	case ended.Held != nil && !*ended.Held:
		out.Held, out.Present = false, ended.Version != nil
		if out.Present {
			k.refusals = append(k.refusals, out.Version)
		}
	case invoked.Kind == "put":
		k.versions[invoked.Value] = out.Version
	}
	k.operations = append(k.operations, porcupine.Operation{
		ClientId: invoked.Process, Input: in, Call: invoked.At, Output: out, Return: returned,
	})
}

// resolve returns the operations, with fewer unknown outcomes. Each put with an unknown outcome may double the time of
// the check. If a client has seen the value, the put took effect with this version, and before the first linearizable
// read of the value was answered. If no client can have seen it, the put affects no answer and is left out. A failed
// condition with a version that belongs to no known value may have seen any of these puts. Then they all stay.
func (k *keyHistory) resolve() []porcupine.Operation {
	known := map[int64]bool{}
	for _, version := range k.versions {
		known[version] = true
	}
	unnamed := slices.ContainsFunc(k.refusals, func(version int64) bool { return !known[version] })
	var kept []porcupine.Operation
	for _, operation := range k.operations {
		in, out := operation.Input.(input), operation.Output.(output)
		if in.Kind == "put" && !out.Known {
			version, seen := k.versions[in.Value]
			if !seen && !unnamed {
				continue
			}
			if seen {
				out.Known, out.Version = true, version
				operation.Output = out
			}
			if at, seen := k.seenBy[in.Value]; seen {
				operation.Return = max(at, operation.Call)
			}
		}
		kept = append(kept, operation)
	}
	return kept
}
