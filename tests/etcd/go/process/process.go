// Package process runs the program $ETCD_PROGRAM, which takes etcd's flags.
package process

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	readyLine    = "ready to serve client requests"
	startTimeout = 90 * time.Second
)

var ports atomic.Int32

// NewAddress returns an unused address. Each test has a network namespace to itself, and the ports are below the
// ephemeral ones, so no client can take them by chance.
func NewAddress() string {
	return fmt.Sprintf("127.0.0.1:%d", 10000+ports.Add(1))
}

// Addresses returns the flags that name a member and its URLs.
func Addresses(name, clientURL, peerURL string) []string {
	return []string{
		"--name=" + name,
		"--listen-client-urls=" + clientURL,
		"--listen-peer-urls=" + peerURL,
		"--initial-advertise-peer-urls=" + peerURL,
	}
}

// Process is one run of the program.
type Process struct {
	command *exec.Cmd
	ready   chan struct{}
	ended   chan struct{}

	mutex   sync.Mutex
	output  []byte
	isReady bool
}

// Start starts the program. It does not wait until the server is ready.
func Start(flags ...string) (*Process, error) {
	p := &Process{ready: make(chan struct{}), ended: make(chan struct{})}
	// etcd's own tests use these timers. They shorten the first election of a real etcd.
	common := []string{"--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100"}
	p.command = exec.Command(os.Getenv("ETCD_PROGRAM"), append(common, flags...)...)
	p.command.Stdout, p.command.Stderr = p, p
	if err := p.command.Start(); err != nil {
		return nil, err
	}
	go func() {
		p.command.Wait()
		close(p.ended)
	}()
	return p, nil
}

// Write collects the program's output.
func (p *Process) Write(output []byte) (int, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.output = append(p.output, output...)
	if !p.isReady && bytes.Contains(p.output, []byte(readyLine)) {
		p.isReady = true
		close(p.ready)
	}
	return len(output), nil
}

// Output returns the program's output so far.
func (p *Process) Output() string {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return string(p.output)
}

// Ready is closed when the server serves clients.
func (p *Process) Ready() <-chan struct{} { return p.ready }

// Ended is closed when the program has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// WaitReady waits until the server serves clients.
func (p *Process) WaitReady() error {
	select {
	case <-p.ready:
		return nil
	case <-p.ended:
		return fmt.Errorf("the server has ended:\n%s", p.Output())
	case <-time.After(startTimeout):
		return fmt.Errorf("the server is not ready after %s:\n%s", startTimeout, p.Output())
	}
}

// Stop stops the program gracefully, and waits for its end. As in etcd's own tests, open calls get two seconds.
func (p *Process) Stop() {
	defer time.AfterFunc(2*time.Second, p.Kill).Stop()
	p.end(syscall.SIGTERM)
}

// Kill ends the program at once, and waits for its end. SIGKILL could not be passed on to a forked replica.
func (p *Process) Kill() { p.end(syscall.SIGHUP) }

func (p *Process) end(signal syscall.Signal) {
	p.command.Process.Signal(signal)
	<-p.ended
}
