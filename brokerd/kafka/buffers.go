package kafka

import "sync"

// bufferClasses are the capacities of the buffers that are kept for the next use. What does not fit the last is made and
// dropped. A frame with a record batch of 1 MiB, which is Kafka's default limit, fits the one that is a little larger.
var bufferClasses = [...]int{4 << 10, 16 << 10, 64 << 10, 256 << 10, 1<<20 + 64<<10, 4 << 20}

// buffers hold requests and answers while they pass. They are shared by all connections, so that idle ones hold none.
type buffers struct {
	pools [len(bufferClasses)]sync.Pool
}

// get returns an empty buffer with room for n bytes.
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

// capacity returns how large the buffer is that get returns for n bytes.
func (b *buffers) capacity(n int) int {
	for _, class := range bufferClasses {
		if n <= class {
			return class
		}
	}
	return n
}

// put takes a buffer back, if it is one of get's or by chance as large. Nothing may refer to it any more.
func (b *buffers) put(buf []byte) {
	for i, class := range bufferClasses {
		if cap(buf) == class {
			b.pools[i].Put(&buf)
			return
		}
	}
}
