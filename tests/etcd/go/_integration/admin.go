package integration

import (
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
)

var adminPort = regexp.MustCompile(`"admin_port": ?(\d+)`)

// replicaMetrics has the replica's equivalent of each of etcd's metrics that a test reads.
var replicaMetrics = map[string]string{
	"etcd_debugging_mvcc_watcher_total": "slkv_replica_watches",
	"etcd_server_client_requests_total": "slkv_replica_etcd_calls_total",
}

// adminURL returns the URL of a replica's admin port. It is empty for etcd.
func (m *Member) adminURL() string {
	if port := adminPort.FindStringSubmatch(m.process.Output()); port != nil {
		return "http://127.0.0.1:" + port[1]
	}
	return ""
}

// replicaLeads asks the admin port, because every replica names itself as the leader on its etcd port.
func (m *Member) replicaLeads() bool {
	var status struct{ Leader struct{ LeaseHolds bool } }
	body, err := get(m.adminURL() + "/status")
	return err == nil && json.Unmarshal(body, &status) == nil && status.Leader.LeaseHolds
}

// Metric returns the sum of a metric's series, whatever their labels are.
func (m *Member) Metric(name string, _ ...string) (string, error) {
	url := "http://" + m.address
	if m.adminURL() != "" {
		url, name = m.adminURL(), replicaMetrics[name]
	}
	body, err := get(url + "/metrics")
	sum := 0.0
	for line := range strings.Lines(string(body)) {
		if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{") {
			value, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " "):]), 64)
			sum += value
		}
	}
	return strconv.Itoa(int(sum)), err
}

func get(url string) ([]byte, error) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // tests look for leaked goroutines
	response, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}
