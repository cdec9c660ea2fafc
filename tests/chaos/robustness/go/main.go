// Runs etcd's package tests/robustness/validate on histories in etcd's own format.
//
//	validate FOLDER...
//
// Each folder has the reports of the clients (client-N/) and the persisted requests (persisted.json). The program adds
// the verdict (verdict.json) and the validator's output (validator.log). A history that is not linearizable also gets a
// drawing (history.html). The exit status is 0 for every verdict.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const linearizationTimeout = 5 * time.Minute

// verdict counts operations and events only if their check has succeeded, because the validator may skip a check
// without reporting an error.
type verdict struct {
	Error      string `json:"error"`
	Operations int    `json:"operations"`
	Events     int    `json:"events"`
}

func main() {
	for _, folder := range os.Args[1:] {
		if err := judge(folder); err != nil {
			fmt.Fprintf(os.Stderr, "validate: %s: %v\n", folder, err)
			os.Exit(1)
		}
	}
}

func judge(folder string) error {
	reports, err := report.LoadClientReports(folder)
	if err != nil {
		return err
	}
	data, err := os.ReadFile(filepath.Join(folder, "persisted.json"))
	if err != nil {
		return err
	}
	var persisted []model.EtcdRequest
	if err := json.Unmarshal(data, &persisted); err != nil {
		return err
	}
	output, err := os.Create(filepath.Join(folder, "validator.log"))
	if err != nil {
		return err
	}
	defer output.Close()
	os.Stdout = output // The validator prints missing events there.
	encoder := zapcore.NewConsoleEncoder(zap.NewDevelopmentEncoderConfig())
	logger := zap.New(zapcore.NewCore(encoder, output, zap.InfoLevel))

	result := validate.ValidateAndReturnVisualize(logger, validate.Config{}, reports, persisted, linearizationTimeout)

	if linearization := result.Linearization; linearization.Status == validate.Failure {
		drawing := filepath.Join(folder, "history.html")
		if err := porcupine.VisualizePath(linearization.Model, linearization.Info, drawing); err != nil {
			return err
		}
	}
	data, err = json.Marshal(summarize(result, reports))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "verdict.json"), data, 0o644)
}

func summarize(result validate.RobustnessResult, reports []report.ClientReport) (found verdict) {
	if err := result.Error(); err != nil {
		found.Error = err.Error()
	}
	for _, client := range reports {
		if result.Linearization.Status == validate.Success {
			found.Operations += len(client.KeyValue)
		}
		if result.Watch.Status == validate.Success {
			found.Events += client.WatchEventCount()
		}
	}
	return found
}
