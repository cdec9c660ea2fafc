// Runs parts of etcd's robustness tests, which are an unchanged dependency.
//
//	robustness traffic FOLDER ENDPOINT...    send etcd's traffic until the standard input ends, and record it
//	robustness validate FOLDER...            validate the history in each folder
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "robustness: %v\n", err)
		os.Exit(1)
	}
}

func run(words []string) error {
	switch {
	case len(words) >= 3 && words[0] == "traffic":
		return sendTraffic(words[1], words[2:])
	case len(words) >= 1 && words[0] == "validate":
		return validateFolders(words[1:])
	}
	return errors.New("usage: robustness traffic FOLDER ENDPOINT... | robustness validate FOLDER...")
}
