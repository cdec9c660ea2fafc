package main

import (
	"encoding/json"
	"io"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	core "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
)

// inform prints the resource version of each ConfigMap in an informer's cache, as one line after each event.
func inform(client core.CoreV1Interface) any {
	informer := newInformer(client)
	show := func(any) { os.Stdout.Write(append(must(json.Marshal(cachedVersions(informer.GetStore()))), '\n')) }
	must(informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    show,
		UpdateFunc: func(_, object any) { show(object) },
		DeleteFunc: show,
	}))
	go informer.RunWithContext(ctx)
	must(io.Copy(io.Discard, os.Stdin))
	return cachedVersions(informer.GetStore())
}

func newInformer(client core.CoreV1Interface) cache.SharedInformer {
	source := cache.NewListWatchFromClient(client.RESTClient(), "configmaps", *namespace, fields.Everything())
	return cache.NewSharedInformer(source, &corev1.ConfigMap{}, 0)
}

func cachedVersions(store cache.Store) map[string]string {
	versions := map[string]string{}
	for _, item := range store.List() {
		object := item.(*corev1.ConfigMap)
		versions[object.Name] = object.ResourceVersion
	}
	return versions
}
