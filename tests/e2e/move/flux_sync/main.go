// Command flux-sync applies a manifest file every five seconds, as Flux's kustomize-controller does.
//
// Its only argument is the file, and KUBECONFIG names the cluster. Each sync prints a line of JSON with the SHA-256 of
// the file, and with the actions or the error.
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/fluxcd/pkg/ssa"
	"github.com/fluxcd/pkg/ssa/normalize"
	"github.com/fluxcd/pkg/ssa/utils"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	interval   = 5 * time.Second
	controller = "kustomize-controller"
	group      = "kustomize.toolkit.fluxcd.io"
)

type result struct {
	Digest  string            `json:"digest"`
	Actions map[string]string `json:"actions,omitempty"`
	Error   string            `json:"error,omitempty"`
}

// applyOptions returns the options of `KustomizationReconciler.apply` in fluxcd/kustomize-controller.
func applyOptions() ssa.ApplyOptions {
	options := ssa.DefaultApplyOptions()
	options.ExclusionSelector = map[string]string{group + "/reconcile": "disabled", group + "/ssa": "Ignore"}
	options.IfNotPresentSelector = map[string]string{group + "/ssa": "IfNotPresent"}
	options.ForceSelector = map[string]string{group + "/force": "enabled"}
	options.Cleanup = ssa.ApplyCleanupOptions{
		Annotations: []string{
			"kubectl.kubernetes.io/last-applied-configuration", group + "/checksum", "fluxcd.io/sync-checksum",
		},
		Labels: []string{"fluxcd.io/sync-gc-mark"},
		FieldManagers: []ssa.FieldManager{
			{Name: "kubectl", OperationType: metav1.ManagedFieldsOperationApply},
			{Name: "kubectl", OperationType: metav1.ManagedFieldsOperationUpdate},
			{Name: "before-first-apply", OperationType: metav1.ManagedFieldsOperationUpdate},
			{Name: controller, OperationType: metav1.ManagedFieldsOperationUpdate},
		},
		Exclusions: map[string]string{group + "/ssa": "Merge"},
	}
	return options
}

func apply(manager *ssa.ResourceManager, manifest []byte) (map[string]string, error) {
	objects, err := utils.ReadObjects(bytes.NewReader(manifest))
	if err != nil {
		return nil, err
	}
	if err := normalize.UnstructuredList(objects); err != nil {
		return nil, err
	}
	manager.SetOwnerLabels(objects, "stores", "flux-system")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	changes, err := manager.ApplyAllStaged(ctx, objects, applyOptions())
	if err != nil {
		return nil, err
	}
	actions := map[string]string{}
	for _, entry := range changes.Entries {
		actions[entry.Subject] = entry.Action.String()
	}
	return actions, nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	// Without a named kubeconfig, the library would look for a cluster by itself.
	kubeconfig := must(clientcmd.LoadFromFile(os.Getenv("KUBECONFIG")))
	config := must(clientcmd.NewDefaultClientConfig(*kubeconfig, nil).ClientConfig())
	owner := ssa.Owner{Field: controller, Group: group}
	// The poller is only needed to wait for namespaces and CRDs, and the manifests have none.
	manager := ssa.NewResourceManager(must(client.New(config, client.Options{})), nil, owner)
	for ticks := time.Tick(interval); ; <-ticks {
		manifest := must(os.ReadFile(os.Args[1]))
		actions, err := apply(manager, manifest)
		line := result{Digest: fmt.Sprintf("%x", sha256.Sum256(manifest)), Actions: actions}
		if err != nil {
			line.Error = err.Error()
		}
		fmt.Println(string(must(json.Marshal(line))))
	}
}
