package kafka

import "sync"

// bufferClasses are the capacities of pooled buffers. Larger buffers are not pooled. One class is slightly above 1 MiB,
// to fit a frame with a batch of Kafka's default maximum size.
var bufferClasses = [...]int{4 << 10, 16 << 10, 64 << 10, 256 << 10, 1<<20 + 64<<10, 4 << 20}

// buffers pools the memory for requests and responses. All connections share it, so idle ones hold no buffer.
type buffers struct {
	pools [len(bufferClasses)]sync.Pool
}

// get returns an empty buffer with a capacity of at least n.
func (b *buffers) get(n int) []byte {
	for i, class := range bufferClasses {
		if n <= class {
			if kept, ok := b.pools[i].Get().(*[]byte); ok {
				return (*kept)[:0]
			}
			return make([]byte, 0, class)
		}
	}
	return make([]byte, 0, n)
}

// capacity returns the capacity of the buffer that get(n) returns.
func (b *buffers) capacity(n int) int {
	for _, class := range bufferClasses {
		if n <= class {
			return class
		}
	}
	return n
}

// put returns a buffer to the pool if its capacity matches a class. The caller must not use it afterwards.
func (b *buffers) put(buf []byte) {
	for i, class := range bufferClasses {
		if cap(buf) == class {
			b.pools[i].Put(&buf)
			return
		}
	}
}
