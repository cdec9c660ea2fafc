package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// none stands for an unknown version. It is lower than every version.
const none int64 = -1

// input is the request of a client.
type input struct {
	Kind      string // put, delete or get
	Value     string // of a put; no two puts of a run have the same value
	Condition string // "", "absent" or "version"
	Expected  int64  // of the condition "version"
}

// output is the outcome of a request.
type output struct {
	Known   bool   // false: it may have taken effect at any time after the call, or never
	Held    bool   // false if the condition of a write did not hold
	Present bool   // whether the key existed, for a read or a failed condition
	Version int64  // version that was written or seen; none if it is unknown
	Value   string // of a read

	Replayed bool // the answer to a repeated request whose condition failed; it tells nothing else about the key
}

// state is one key: a register with versions.
//
// After a write whose answer was lost, the version is unknown until another client sees the key. Until then, Version is
// none, and Floor is the highest version that is known to be lower.
type state struct {
	Present bool
	Value   string
	Version int64
	Floor   int64
}

// see returns the state after a client has seen this version. It returns false if the key can't have the version.
func (s state) see(version int64) (state, bool) {
	if s.Version == version {
		return s, true
	}
	if s.Version != none || version <= s.Floor {
		return s, false
	}
	s.Version, s.Floor = version, version
	return s, true
}

// admit returns the state after the condition held. It returns false if the condition does not hold.
func (s state) admit(in input) (state, bool) {
	switch in.Condition {
	case "absent":
		return s, !s.Present
	case "version":
		if !s.Present {
			return s, false
		}
		return s.see(in.Expected)
	}
	return s, true
}

// write returns the state after a put or a delete. It returns false if the version is not higher than all earlier ones.
// The deletion of a missing key may take no new revision, so its version may also equal the highest earlier one.
func (s state) write(in input, version int64) (state, bool) {
	after := state{in.Kind == "put", in.Value, version, version}
	if version == none {
		after.Floor = s.Floor
		return after, true
	}
	if in.Kind == "delete" && !s.Present {
		return after, version >= s.Floor
	}
	return after, version > s.Floor
}

// observe returns the state after a read or a failed condition. It returns false if they contradict the state.
func (s state) observe(out output) (state, bool) {
	if !out.Present || !s.Present {
		return s, out.Present == s.Present
	}
	return s.see(out.Version)
}

func step(from, request, outcome any) (bool, any) {
	s, in, out := from.(state), request.(input), outcome.(output)
	switch {
	case in.Kind == "get":
		after, ok := s.observe(out)
		return ok && (!out.Present || s.Value == out.Value), after
	case !out.Known:
		// If the condition does not hold, the write has no effect. A write that never took effect can come last.
		admitted, holds := s.admit(in)
		if !holds {
			return true, s
		}
		after, _ := admitted.write(in, none)
		return true, after
	case out.Replayed:
		_, holds := s.admit(in)
		mayDiffer := in.Condition == "version" && s.Version == none
		return !holds || mayDiffer, s
	case !out.Held:
		after, ok := s.observe(out)
		_, holds := after.admit(in)
		return ok && !holds, after
	}
	admitted, holds := s.admit(in)
	after, rises := admitted.write(in, out.Version)
	return holds && rises, after
}

func describe(request, outcome any) string {
	in, out := request.(input), outcome.(output)
	call := in.Kind
	if in.Kind == "put" {
		call += " " + in.Value
	}
	switch in.Condition {
	case "absent":
		call += " if absent"
	case "version":
		call += fmt.Sprintf(" if %d", in.Expected)
	}
	switch {
	case !out.Known:
		return call + " -> unknown"
	case in.Kind == "get" && out.Present:
		return fmt.Sprintf("%s -> %s at %d", call, out.Value, out.Version)
	case in.Kind == "get":
		return call + " -> absent"
	case out.Replayed:
		return call + " -> refused"
	case !out.Held && out.Present:
		return fmt.Sprintf("%s -> refused at %d", call, out.Version)
	case !out.Held:
		return call + " -> refused, absent"
	}
	return fmt.Sprintf("%s -> %d", call, out.Version)
}

// register is the model of one key.
var register = porcupine.Model{
	Init:              func() any { return state{Version: none, Floor: none} },
	Step:              step,
	DescribeOperation: describe,
	DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
}
