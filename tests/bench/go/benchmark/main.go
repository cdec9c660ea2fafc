// Command benchmark is etcd's own benchmark program, at the version in go.mod.
package main

import (
	"os"

	"go.etcd.io/etcd/v3/tools/benchmark/cmd"
)

func main() {
	if cmd.RootCmd.Execute() != nil { // it has printed the error
		os.Exit(1)
	}
}
