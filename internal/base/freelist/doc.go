// Package freelist keeps large objects for reuse, such as the buffers and the encoders of codecs.
//
// A sync.Pool keeps an object for each processor, and no other processor can take that one. So work that runs one at a time can
// still leave 64 buffers in a pool on a large machine. A [List] is shared by all processors, and never has more objects than
// were in use at the same time. It costs a lock, so small objects belong in a sync.Pool.
//
// All functions are safe for concurrent use. The only package state is the lists of [GetBytes].
package freelist
