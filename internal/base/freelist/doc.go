// Package freelist keeps large objects for reuse, such as the buffers and the encoders of compression codecs.
//
// A sync.Pool keeps one private object for each processor, which no other processor can take. So on a machine with 64 processors
// a sync.Pool can end up with 64 large buffers, even if only one is ever in use at a time. A [List] is shared by all processors,
// and never holds more objects than were in use at the same time. Each use takes a lock, so small objects still belong in a
// sync.Pool.
//
// All functions are safe for concurrent use. The only package state is the lists behind [GetBytes] and [PutBytes].
package freelist
