// Package commv1 contains version 1 of the comm plugin contract, generated from comm.proto.
package commv1
