// Package admissionv1 contains version 1 of the admission plugin contract, generated from
// admission.proto, and conversions to and from the types in package admission.
package admissionv1
