// Package pluginv1 contains version 1 of the contract shared by all plugins, generated
// from plugin.proto.
package pluginv1
