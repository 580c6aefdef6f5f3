// Package configjson encodes the JSON configuration that is passed to a plugin.
//
// Users write values such as 3.10, [a, b] and 64KiB. Only the plugin knows whether 3.10
// is a string or a number, and it declares this in its JSON schema. Each value is
// converted to the type that the schema requires, regardless of the plugin's language.
// Values that cannot be converted are left for the plugin to validate.
package configjson
