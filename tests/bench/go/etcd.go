package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type etcdClient struct {
	etcd    *clientv3.Client
	put     bool
	options []clientv3.OpOption
	value   string
}

func dialEtcd(address string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:   []string{address},
		DialTimeout: 10 * time.Second,
		Logger:      zap.NewNop(),
	})
}

func connectEtcd(address string, s settings) (client, error) {
	etcd, err := dialEtcd(address)
	if err != nil {
		return nil, err
	}
	c := &etcdClient{etcd: etcd, value: string(newValue(s.valueBytes))}
	switch s.operation {
	case "put":
		c.put = true
	case "get":
		c.options = []clientv3.OpOption{clientv3.WithSerializable()}
	case "get-linearizable":
	default:
		return nil, errors.New("etcd: no operation " + s.operation)
	}
	return c, nil
}

func (c *etcdClient) do(key int) error {
	ctx := context.Background()
	if c.put {
		_, err := c.etcd.Put(ctx, keyName(key), c.value)
		return err
	}
	got, err := c.etcd.Get(ctx, keyName(key), c.options...)
	if err == nil && len(got.Kvs) != 1 {
		return errors.New("no such key: " + keyName(key))
	}
	return err
}

func (c *etcdClient) close() { _ = c.etcd.Close() }
