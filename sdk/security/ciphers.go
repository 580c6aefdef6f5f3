package security

import (
	"crypto/tls"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// ciphers returns the TLS 1.2 cipher suites that Go considers secure, keyed by OpenSSL name.
func ciphers() map[string]uint16 {
	return map[string]uint16{
		"ECDHE-ECDSA-AES128-GCM-SHA256": tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
		"ECDHE-ECDSA-AES256-GCM-SHA384": tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
		"ECDHE-ECDSA-CHACHA20-POLY1305": tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
		"ECDHE-ECDSA-AES128-SHA":        tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA,
		"ECDHE-ECDSA-AES256-SHA":        tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA,
		"ECDHE-RSA-AES128-GCM-SHA256":   tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
		"ECDHE-RSA-AES256-GCM-SHA384":   tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
		"ECDHE-RSA-CHACHA20-POLY1305":   tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		"ECDHE-RSA-AES128-SHA":          tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,
		"ECDHE-RSA-AES256-SHA":          tls.TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA,
	}
}

// parseCiphers parses a colon-separated list of OpenSSL cipher names. An empty list
// yields nil, which selects Go's defaults.
func parseCiphers(text string) ([]uint16, error) {
	known := ciphers()
	var ids []uint16
	for name := range strings.SplitSeq(text, ":") {
		name = strings.TrimSpace(name)
		if name == "" {
			continue
		}

		id, ok := known[strings.ToUpper(name)]
		if !ok {
			names := slices.Sorted(maps.Keys(known))
			return nil, field.Errorf("%s: unknown cipher %q%s; supported ciphers are %s",
				field.Name("Security.Ciphers"), name, textutil.DidYouMean(name, names), strings.Join(names, ", "))
		}
		ids = append(ids, id)
	}

	return ids, nil
}
