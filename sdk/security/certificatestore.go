package security

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// storedFormatVersion is the format version of the files written by KeptTemporary. Later releases
// must be able to read them.
const storedFormatVersion = 1

// storedCertificates is the content of a KeptTemporary file.
type storedCertificates struct {
	Version  int     `json:"version"`
	Security Options `json:"security"`
}

// renewBefore is the minimum remaining validity for certificates to be reused.
const renewBefore = 24 * time.Hour

// KeptTemporary is like [Temporary], for a scheduler that may be restarted. The
// certificates are stored in a file that only the current user can read, so that workers
// and programs can connect to the next scheduler.
//
// If the certificates expire within a day or the file is unusable, new ones are generated
// and renewed reports why. It is nil if the certificates were reused or are being
// generated for the first time.
func KeptTemporary(path string) (o Options, renewed, err error) {
	o, readErr := readStored(path)
	if readErr == nil {
		return o, nil, nil
	}

	if o, err = Temporary(); err != nil {
		return o, nil, err
	}
	if err = writeStored(path, o); err != nil {
		return o, nil, fmt.Errorf("save certificates: %w", err)
	}

	if !errors.Is(readErr, fs.ErrNotExist) {
		renewed = fmt.Errorf("regenerated the certificates in %s: %w", path, readErr)
	}
	return o, renewed, nil
}

func readStored(path string) (Options, error) {
	f, _, err := fsutil.OpenPrivate(path)
	if err != nil {
		return Options{}, err
	}
	defer func() { _ = f.Close() }()

	var k storedCertificates
	if err := json.NewDecoder(f).Decode(&k); err != nil {
		return Options{}, fmt.Errorf("file is corrupt: %w", err)
	}
	if k.Version != storedFormatVersion {
		return Options{}, fmt.Errorf("unsupported format version %d: this release reads version %d",
			k.Version, storedFormatVersion)
	}
	return k.Security, k.Security.checkStored(time.Now())
}

// checkStored returns an error if the certificates are invalid or about to expire.
func (o Options) checkStored(now time.Time) error {
	for role, c := range map[Role]Certificate{Scheduler: o.Scheduler, Worker: o.Worker, Client: o.Client} {
		block, _ := pem.Decode([]byte(c.Cert))
		if block == nil || c.Key == "" || o.CAFile == "" {
			return fmt.Errorf("file is corrupt: missing %s certificate", role)
		}

		parsed, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return fmt.Errorf("file is corrupt: %s certificate: %w", role, err)
		}
		if parsed.NotAfter.Sub(now) < renewBefore {
			return fmt.Errorf("the old ones expire at %s; restart workers and programs",
				parsed.NotAfter.Format(time.RFC3339))
		}
	}

	return nil
}

func writeStored(path string, o Options) error {
	return fsutil.WritePrivate(path, func(w io.Writer) error {
		return json.NewEncoder(w).Encode(storedCertificates{Version: storedFormatVersion, Security: o})
	})
}
