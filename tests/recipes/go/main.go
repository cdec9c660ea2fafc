// Command flagd_core runs the HTTP sync and the evaluator of flagd, without the daemon's servers.
//
// It reads one source from FLAGD_SOURCES, and ignores its arguments. For each flag configuration that the sync
// delivers, it prints one line: a JSON object with the evaluated value of each flag.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/open-feature/flagd/core/pkg/evaluator"
	"github.com/open-feature/flagd/core/pkg/logger"
	"github.com/open-feature/flagd/core/pkg/store"
	"github.com/open-feature/flagd/core/pkg/sync"
	httpsync "github.com/open-feature/flagd/core/pkg/sync/http"
	"go.uber.org/zap"
)

// ticker replaces flagd's poller. That poller is internal, and its public builder links the SDKs of three clouds.
type ticker time.Duration

func (t ticker) Offset() uint32 { return 0 }

func (t ticker) Start(_ context.Context, poll func()) {
	for range time.Tick(time.Duration(t)) {
		poll()
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	var sources []sync.SourceConfig
	check(json.Unmarshal([]byte(os.Getenv("FLAGD_SOURCES")), &sources))
	if len(sources) != 1 || sources[0].Provider != "http" {
		log.Fatal("expected one source with the provider http")
	}
	source, ctx := sources[0], context.Background()

	debug, err := zap.NewDevelopment()
	check(err)
	logs := logger.NewLogger(debug, false)
	flags, err := store.NewStore(logs, []string{source.URI})
	check(err)
	evaluation := evaluator.NewJSON(logs, flags)

	poller := ticker(time.Duration(source.Interval) * time.Second)
	updates := make(chan sync.DataSync)
	go func() { check(httpsync.NewHTTP(source, logs, poller, source.Interval).Sync(ctx, updates)) }()

	for update := range updates {
		check(evaluation.SetState(update))
		results, _, err := evaluation.ResolveAllValues(ctx, "", nil)
		check(err)
		values := map[string]any{}
		for _, result := range results {
			check(result.Error)
			values[result.FlagKey] = result.Value
		}
		check(json.NewEncoder(os.Stdout).Encode(values))
	}
}
