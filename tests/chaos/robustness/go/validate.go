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

// validateFolders runs etcd's package tests/robustness/validate on histories in etcd's own format.
//
// Each folder has the reports of the clients (client-N/), the persisted requests (persisted.json), and the validator's
// settings (traffic.json). It gets the verdict (verdict.json) and the validator's output (validator.log). A history that
// is not linearizable also gets a drawing (history.html). A negative verdict is no error.
func validateFolders(folders []string) error {
	for _, folder := range folders {
		if err := judge(folder); err != nil {
			return fmt.Errorf("%s: %w", folder, err)
		}
	}
	return nil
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
	detail, err := report.LoadTrafficDetail(folder)
	if err != nil {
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

	config := validate.Config{ExpectRevisionUnique: detail.ExpectUniqueRevision}
	result := validate.ValidateAndReturnVisualize(logger, config, reports, persisted, linearizationTimeout)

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
