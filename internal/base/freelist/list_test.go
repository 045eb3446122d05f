package freelist

import (
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"weak"
)

func TestProcessorsShareOneObject(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(16))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var list List[*int]
	var turn sync.Mutex
	var all sync.WaitGroup
	made := 0
	for range 1000 {
		all.Go(func() {
			turn.Lock()
			defer turn.Unlock()
			object := list.Get()
			if object == nil {
				object, made = new(int), made+1
			}
			runtime.Gosched()
			list.Put(object)
		})
	}
	all.Wait()
	if made != 1 {
		t.Errorf("%d objects were made", made)
	}
}

func TestIdleObjectIsFreed(t *testing.T) {
	var list List[*[1024]byte]
	object := new([1024]byte)
	watched := weak.Make(object)
	list.Put(object)
	for collections := 0; watched.Value() != nil; collections++ {
		if collections == 1000 {
			t.Fatal("the object is still there")
		}
		runtime.GC()
	}
	if list.Get() != nil {
		t.Error("the list has an object")
	}
}

func TestBufferHasItsRoom(t *testing.T) {
	PutBytes(make([]byte, 100_000))
	for _, size := range []int{0, 1, 1 << 16, 1<<16 + 1, 120_000, 8 << 20, 8<<20 + 1} {
		if b := GetBytes(size); len(b) != 0 || cap(b) < size {
			t.Errorf("%d bytes: length %d, capacity %d", size, len(b), cap(b))
		}
	}
}
