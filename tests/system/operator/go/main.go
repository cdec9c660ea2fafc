// Gitops prints the health that GitOps tools compute for a Kubernetes object.
//
// The object is the standard input, as JSON. The only argument is the text of a health check for Argo CD.
// The output has two words: the result of kstatus, and the result of the health check.
package main

import (
	"fmt"
	"io"
	"os"

	lua "github.com/yuin/gopher-lua"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	luajson "layeh.com/gopher-json"
	"sigs.k8s.io/cli-utils/pkg/kstatus/status"
)

func main() {
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "gitops:", err)
		os.Exit(1)
	}
}

func run(script string) error {
	raw, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	var object unstructured.Unstructured
	if err := object.UnmarshalJSON(raw); err != nil {
		return err
	}
	kstatus, err := status.Compute(&object)
	if err != nil {
		return err
	}
	argo, err := runHealthCheck(script, raw)
	if err != nil {
		return err
	}
	fmt.Println(kstatus.Status, argo)
	return nil
}

// runHealthCheck runs the script in the interpreter that Argo CD uses.
// It opens only the base library, because Argo CD withholds most others by default.
func runHealthCheck(script string, object []byte) (string, error) {
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer state.Close()
	state.Pop(lua.OpenBase(state))
	value, err := luajson.Decode(state, object)
	if err != nil {
		return "", err
	}
	state.SetGlobal("obj", value)
	if err := state.DoString(script); err != nil {
		return "", err
	}
	return state.GetField(state.Get(-1), "status").String(), nil
}
