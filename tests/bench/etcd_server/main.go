// The etcd that the benchmarks measure. It has its own module, so no other dependency changes its libraries.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
