package units

// Bytes is a size in bytes that users write with a unit. It is exposed to plugin authors
// as sdk.Bytes.
type Bytes int64

// UnmarshalText parses text using [ParseBytes].
func (b *Bytes) UnmarshalText(text []byte) error {
	n, err := ParseBytes(string(text))
	if err == nil {
		*b = Bytes(n)
	}
	return err
}

// String returns the size in human-readable form, such as 1.50 GiB.
func (b Bytes) String() string { return FormatBytes(int64(b)) }
