// The program puts load on an API server through client-go. Its last line of output is the result, as JSON.
//
//	load [flags] churn     change ConfigMaps until standard input ends, and check that no change was lost
//	load [flags] create    create objects as fast as possible
//	load [flags] flood     fill the quota of the API server's store, and flood the store until standard input ends
//	load [flags] inform    print the ConfigMaps that an informer has, until standard input ends
//	load [flags] steady    update ConfigMaps at a fixed rate, beside watches and lists
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"log"
	"net"
	"os"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	core "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

const payloadBytes = 2048

var (
	kubeconfig = flag.String("kubeconfig", os.Getenv("KUBECONFIG"), "the kubeconfig file")
	namespace  = flag.String("namespace", "", "a new namespace for the objects")
	rate       = flag.Int("rate", 100, "churn, steady: writes a second")
	warmUp     = flag.Int("warm-up", 0, "steady: the first writes, which are not measured")
	ctx        = context.Background()
)

func main() {
	flag.Parse()
	loads := map[string]func(core.CoreV1Interface) any{
		"churn": churn, "create": create, "flood": flood, "inform": inform, "steady": steady,
	}
	run, known := loads[flag.Arg(0)]
	if !known {
		log.Fatal("name a load: churn, create, flood, inform or steady")
	}
	client := connect()
	must(client.Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: named(*namespace)}, metav1.CreateOptions{}))
	os.Stdout.Write(append(must(json.Marshal(run(client))), '\n'))
}

// connect returns a client that speaks protobuf, as the controllers do, and has no rate limit.
func connect() core.CoreV1Interface {
	config := must(clientcmd.BuildConfigFromFlags("", *kubeconfig))
	config.ContentType, config.QPS, config.DisableCompression = runtime.ContentTypeProtobuf, -1, true
	config.Dial = (&net.Dialer{}).DialContext // with its own dialer, a client shares no connection
	return must(core.NewForConfig(config))
}

func named(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: name}
}

func newPayload() map[string][]byte {
	payload := make([]byte, payloadBytes)
	rand.Read(payload)
	return map[string][]byte{"payload": payload}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
