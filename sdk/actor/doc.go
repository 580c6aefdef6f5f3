// Package actor implements calls to actors, which are objects that live on one worker and
// are used from other processes. A process refers to an actor with a [Ref] and calls its
// methods through a [Caller].
package actor
