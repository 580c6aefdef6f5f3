// Package clusterv1 contains version 1 of the cluster manager contract, generated from
// cluster.proto, and conversions to and from the types in package clustermanager.
package clusterv1
