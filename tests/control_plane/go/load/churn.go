package main

import (
	"fmt"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	core "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
)

const (
	churnWriters = 8
	absent       = "" // the step of an object that does not exist
)

// outcome has the two steps at which an object may be in the end. They differ only after a failed write.
type outcome struct{ acknowledged, attempted string }

type churnResult struct {
	Acknowledged        int      `json:"acknowledged"`
	Failed              int      `json:"failed"`
	LongestPauseSeconds float64  `json:"longestPauseSeconds"`
	Objects             int      `json:"objects"`
	Lost                []string `json:"lost"`
	InformerEqualsList  bool     `json:"informerEqualsList"`
}

type churner struct {
	configMaps core.ConfigMapInterface
	ticks      <-chan time.Time

	mutex       sync.Mutex
	outcomes    map[string]outcome
	lastSuccess time.Time
	result      churnResult
}

func churn(client core.CoreV1Interface) any {
	informer := newInformer(client)
	go informer.RunWithContext(ctx)
	cache.WaitForCacheSync(nil, informer.HasSynced)

	c := &churner{
		configMaps:  client.ConfigMaps(*namespace),
		ticks:       time.Tick(time.Second / time.Duration(*rate)),
		outcomes:    map[string]outcome{},
		lastSuccess: time.Now(),
	}
	var stopped atomic.Bool
	var writers sync.WaitGroup
	for writer := range churnWriters {
		writers.Go(func() {
			for number := 0; !stopped.Load(); number++ {
				c.writeObject(fmt.Sprintf("object-%d-%d", writer, number))
			}
		})
	}
	must(io.Copy(io.Discard, os.Stdin))
	stopped.Store(true)
	writers.Wait()

	c.result.Objects, c.result.Lost = len(c.outcomes), c.findLost()
	c.result.InformerEqualsList = c.awaitInformer(informer.GetStore())
	return c.result
}

// writeObject creates an object, updates it a few times, and may delete it. It ends at the first failure. Each write
// names the resource version before it, so a later write can't hide a lost one.
func (c *churner) writeObject(name string) {
	object := &corev1.ConfigMap{ObjectMeta: named(name)}
	var err error
	for number := range 1 + rand.IntN(10) {
		<-c.ticks
		step := strconv.Itoa(number)
		object.Data, object.BinaryData = map[string]string{"step": step}, newPayload()
		if number == 0 {
			object, err = c.configMaps.Create(ctx, object, metav1.CreateOptions{})
		} else {
			object, err = c.configMaps.Update(ctx, object, metav1.UpdateOptions{})
		}
		if c.record(name, step, err); err != nil {
			return
		}
	}
	if rand.IntN(2) == 0 {
		<-c.ticks
		c.record(name, absent, c.configMaps.Delete(ctx, name, *metav1.NewRVDeletionPrecondition(object.ResourceVersion)))
	}
}

func (c *churner) record(name, step string, err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if err != nil {
		log.Print(name, ": ", err)
		c.outcomes[name] = outcome{c.outcomes[name].acknowledged, step}
		c.result.Failed++
		return
	}
	c.outcomes[name] = outcome{step, step}
	if c.result.Acknowledged++; c.result.Acknowledged%50 == 0 {
		fmt.Println(c.result.Acknowledged, "acknowledged,", c.result.Failed, "failed")
	}
	pause := time.Since(c.lastSuccess).Seconds()
	if pause > 1 {
		log.Printf("no write succeeded for %.1f s", pause)
	}
	c.result.LongestPauseSeconds, c.lastSuccess = max(c.result.LongestPauseSeconds, pause), time.Now()
}

// findLost gets each object, because a list would come from the API server's cache, and a get comes from its storage.
func (c *churner) findLost() []string {
	lost := []string{}
	for name, expected := range c.outcomes {
		step := absent
		if object, err := c.configMaps.Get(ctx, name, metav1.GetOptions{}); !errors.IsNotFound(err) {
			step = must(object, err).Data["step"]
		}
		if step != expected.acknowledged && step != expected.attempted {
			lost = append(lost, fmt.Sprintf("%s is at step %q instead of %q", name, step, expected.acknowledged))
		}
		c.outcomes[name] = outcome{step, step}
	}
	return lost
}

// awaitInformer reports whether a fresh list agrees with the gets of findLost, and the informer comes to equal it.
func (c *churner) awaitInformer(store cache.Store) bool {
	listed, steps := map[string]string{}, map[string]string{}
	for _, object := range must(c.configMaps.List(ctx, metav1.ListOptions{})).Items {
		listed[object.Name], steps[object.Name] = object.ResourceVersion, object.Data["step"]
	}
	for name, stored := range c.outcomes {
		if steps[name] != stored.acknowledged {
			log.Printf("the list has %s at step %q, and the storage at %q", name, steps[name], stored.acknowledged)
			return false
		}
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if maps.Equal(cachedVersions(store), listed) {
			return true
		}
	}
	return false
}
