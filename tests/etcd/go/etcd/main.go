// The program takes the place of etcd. It asks support/fork_server.py for a replica, which gets the program's arguments,
// output and signals. The replica and the program end together.
package main

import (
	"encoding/json"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM)
	replica, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: "@etcd-fork-server"})
	if err != nil {
		log.Fatal(err)
	}
	arguments, err := json.Marshal(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	if _, _, err := replica.WriteMsgUnix(arguments, syscall.UnixRights(syscall.Stdout, syscall.Stderr), nil); err != nil {
		log.Fatal(err)
	}
	go func() {
		for received := range signals {
			replica.Write([]byte{byte(received.(syscall.Signal))})
		}
	}()
	status := []byte{1} // A killed replica sends no status.
	replica.Read(status)
	replica.Read(make([]byte, 1)) // returns when the replica has ended
	os.Exit(int(status[0]))
}
