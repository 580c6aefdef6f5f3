// Package conformance checks that a plugin follows the rules for its kind. Call one of
// its functions from your own test. Each rule runs as a subtest, and a failing rule
// suggests a fix.
package conformance
