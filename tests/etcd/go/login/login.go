// Package login connects to the server at $ETCD_URL with client certificates. The folder $ETCD_CERTIFICATES has ca.crt,
// and NAME.crt and NAME.key for each common name.
package login

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// As returns a client whose certificate has this common name. It is closed at the end of the test.
func As(t *testing.T, name string) *clientv3.Client {
	folder := os.Getenv("ETCD_CERTIFICATES")
	files := transport.TLSInfo{
		TrustedCAFile: filepath.Join(folder, "ca.crt"),
		CertFile:      filepath.Join(folder, name+".crt"),
		KeyFile:       filepath.Join(folder, name+".key"),
	}
	tls, err := files.ClientConfig()
	require.NoError(t, err)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Getenv("ETCD_URL")}, TLS: tls, Logger: zap.NewNop()})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// ErrorOf returns the error of a call whose response does not matter.
func ErrorOf(_ any, err error) error { return err }
