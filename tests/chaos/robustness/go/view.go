package main

import (
	"bytes"
	"context"
	"reflect"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// view presents a part of a store as a new etcd, because etcd's traffic and model need an empty one at revision 1.
//
// Keys get a prefix, and revisions a constant offset. With the prefix "etcd7." and the base 500, a client's key "key3"
// is "etcd7.key3" in the store, and its revision 2 is 501.
type view struct {
	prefix string
	base   int64 // the revision of the first response; 0 before it
}

// newClient returns a recording client of the set that sees the store through the view.
func (v *view) newClient(set *client.ClientSet, endpoints []string) (*client.RecordingClient, error) {
	recorder, err := set.NewClient(endpoints)
	if err != nil {
		return nil, err
	}
	translating, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints,
		Logger:    zap.NewNop(),
		// As in the recorder's own client.
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 100 * time.Millisecond,
		DialOptions: []grpc.DialOption{
			grpc.WithChainUnaryInterceptor(v.interceptCall),
			grpc.WithChainStreamInterceptor(v.interceptStream),
		},
	})
	if err != nil {
		return nil, err
	}
	// The recorder takes no dial options, so its unexported client is replaced.
	field := reflect.ValueOf(recorder).Elem().FieldByName("client")
	inner := reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(**clientv3.Client)
	(*inner).Close()
	*inner = translating
	return recorder, nil
}

func (v *view) interceptCall(
	ctx context.Context, method string, request, response any, connection *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, v.toStore(request), response, connection, options...)
	v.fromStore(response)
	return err
}

func (v *view) interceptStream(
	ctx context.Context, description *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, description, connection, method, options...)
	if err != nil {
		return nil, err
	}
	return viewStream{stream, v}, nil
}

type viewStream struct {
	grpc.ClientStream
	view *view
}

func (s viewStream) SendMsg(request any) error {
	return s.ClientStream.SendMsg(s.view.toStore(request))
}

func (s viewStream) RecvMsg(response any) error {
	err := s.ClientStream.RecvMsg(response)
	s.view.fromStore(response)
	return err
}

// toStore returns a translated copy, because the client may send the request again.
func (v *view) toStore(request any) any {
	translated := proto.Clone(request.(proto.Message))
	translate(
		translated.ProtoReflect(),
		func(key []byte) []byte { return append([]byte(v.prefix), key...) },
		func(revision int64) int64 { return revision + v.base - 1 },
	)
	return translated
}

// fromStore translates a response in place. Up to the base the view was empty, so these revisions all become 1.
func (v *view) fromStore(response any) {
	translate(
		response.(proto.Message).ProtoReflect(),
		func(key []byte) []byte { return bytes.TrimPrefix(key, []byte(v.prefix)) },
		func(revision int64) int64 {
			if v.base == 0 {
				v.base = revision
			}
			return max(1, revision-v.base+1)
		},
	)
}

// translate changes all keys, range ends and positive revisions of a message, at any depth.
func translate(message protoreflect.Message, key func([]byte) []byte, revision func(int64) int64) {
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		name := string(field.Name())
		switch {
		case field.Message() != nil && field.IsList():
			for index := range value.List().Len() {
				translate(value.List().Get(index).Message(), key, revision)
			}
		case field.Message() != nil:
			translate(value.Message(), key, revision)
		case name == "key" || name == "range_end":
			message.Set(field, protoreflect.ValueOfBytes(key(value.Bytes())))
		case strings.HasSuffix(name, "revision") && value.Int() > 0:
			message.Set(field, protoreflect.ValueOfInt64(revision(value.Int())))
		}
		return true
	})
}
