// Package units parses numbers, byte sizes and durations in the formats used by people,
// other programs and Dask's configuration, and formats them for display.
package units
