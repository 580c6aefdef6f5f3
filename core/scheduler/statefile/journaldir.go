package statefile

import (
	"cmp"
	"encoding/json"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// These follow a journal's escaped name in the names of its files.
const (
	journalSuffix = ".journal"
	batchesSuffix = ".batches"
	oldSuffix     = ".state"
	ownerSuffix   = ".owner.json"
)

// ownerVersion is the format version of the owner file.
const ownerVersion = 1

// Owner describes a scheduler, so that it is recognized at another address.
type Owner struct {
	Listen        string `json:"listen"` // as configured, so its port may be 0
	SchedulerFile string `json:"scheduler_file,omitempty"`
	IsCluster     bool   `json:"is_cluster,omitempty"`
	GivenName     string `json:"given_name,omitempty"`    // the cluster's name, if the user chose it
	ClusterName   string `json:"cluster_name,omitempty"`  // given or generated
	ChoseJournal  bool   `json:"chose_journal,omitempty"` // the cluster, not the user, set the journal's name
}

// Entry is one scheduler's part of a state directory. A move changes only its owner file, so it is
// atomic. Later releases read that file, so fields may be added but must not change.
type Entry struct {
	Owner

	Version      int       `json:"version"`
	Address      string    `json:"address"` // of its last scheduler
	Host         string    `json:"host"`
	Certificates string    `json:"certificates"` // the address in the name of the certificates' file
	Directory    string    `json:"directory"`    // where it was claimed; a copy is elsewhere
	Claimed      time.Time `json:"claimed"`
	IsBackup     bool      `json:"is_backup,omitempty"` // a copy that an earlier release made; continued only by name

	Name string `json:"-"` // the first scheduler's address, unless the user chose a name
	stem string // the path of its files, without their suffixes
}

func newEntry(directory, name string) Entry {
	address := strings.TrimPrefix(name, hostPrefix())
	return Entry{Name: name, Address: address, Certificates: address, stem: filepath.Join(directory, url.PathEscape(name))}
}

// unusedEntry returns a new entry. It adds a number to name if one of the entries has that name.
func unusedEntry(directory, name string, entries []Entry) Entry {
	unused := name
	for n := 2; slices.ContainsFunc(entries, func(e Entry) bool { return e.Name == unused }); n++ {
		unused = name + "~" + strconv.Itoa(n)
	}
	return newEntry(directory, unused)
}

// hostPrefix starts the names in the default directory, since hosts often share a home directory
// and use the same port.
func hostPrefix() string {
	host, err := os.Hostname()
	if err != nil {
		return ""
	}
	return host + "+"
}

// Journal returns the directory of the entry's journal.
func (e *Entry) Journal() string { return e.stem + journalSuffix }

// HasState reports whether there is anything to continue.
func (e *Entry) HasState() bool {
	return exists(e.Journal()) || exists(e.stem+batchesSuffix) || exists(e.stem+oldSuffix)
}

// HasMoved reports whether the entry's last scheduler is known to have had another address or host.
func (e *Entry) HasMoved(addresses []string) bool {
	host, _ := os.Hostname()
	isSame := slices.Contains(addresses, e.Address) || (e.IsCluster && slices.Contains(addresses, ToggleTLS(e.Address)))
	return e.HasState() && (!isSame || (e.Host != "" && e.Host != host))
}

// IsNew reports whether no scheduler has left a trace of the entry.
func (e *Entry) IsNew() bool { return e.Claimed.IsZero() && !e.HasState() }

// CertificatesAddress returns the address under which a scheduler at listen keeps the entry's certificates.
func (e *Entry) CertificatesAddress(listen string) string {
	if exists(CertificatesPath(filepath.Dir(e.stem), e.Certificates)) {
		return e.Certificates
	}
	return listen
}

// Claim records who has locked the entry's journal. The record outlives the journal, so that this
// scheduler is never taken for another one that has moved.
func (e *Entry) Claim(owner Owner, address string) error {
	host, _ := os.Hostname()
	claimed := Entry{
		Owner:        owner,
		Address:      address,
		Host:         host,
		Certificates: e.CertificatesAddress(owner.Listen),
		Directory:    filepath.Dir(e.stem),
		Claimed:      time.Now(),
		stem:         e.stem,
	}
	return claimed.writeOwner()
}

func (e *Entry) writeOwner() error {
	e.Version = ownerVersion
	return fsutil.WritePrivate(e.stem+ownerSuffix, func(w io.Writer) error { return json.NewEncoder(w).Encode(e) })
}

// RemoveLastOwner deletes the owner file of a deleted journal, if there is no other entry to tell it from.
func RemoveLastOwner(journalDirectory string) {
	entries := List(filepath.Dir(journalDirectory))
	if len(entries) == 1 && !entries[0].HasState() {
		_ = os.Remove(entries[0].stem + ownerSuffix) // a leftover is harmless
	}
}

// EntryName returns the name of the entry that a file belongs to, or "".
func EntryName(file string) string {
	for _, suffix := range []string{journalSuffix, batchesSuffix, oldSuffix, ownerSuffix} {
		if escaped, ok := strings.CutSuffix(file, suffix); ok {
			name, _ := url.PathUnescape(escaped)
			return name
		}
	}
	return ""
}

// List returns the entries in a [Directory], the most recently claimed first.
func List(directory string) (entries []Entry) {
	files, _ := os.ReadDir(directory) // the journal reports an unusable directory
	clusters := clusterOwners(directory, files)

	seen := map[string]bool{"": true}
	for _, f := range files {
		name := EntryName(f.Name())
		if seen[name] {
			continue
		}
		seen[name] = true

		e := newEntry(directory, name)
		hasOwner := readJSON(e.stem+ownerSuffix, &e)
		if !hasOwner {
			e.Owner = clusters[name]
			e.Certificates = cmp.Or(e.Listen, e.Address)
		}
		entries = append(entries, e)
	}

	slices.SortStableFunc(entries, func(a, b Entry) int { return b.Claimed.Compare(a.Claimed) })
	return entries
}

// clusterOwners describes, by address, the clusters of releases that wrote only an identity file.
func clusterOwners(directory string, files []os.DirEntry) map[string]Owner {
	owners := map[string]Owner{}
	for _, f := range files {
		var identity struct{ Name, Address string }
		escaped, ok := strings.CutSuffix(f.Name(), ".cluster.json")
		ok = ok && readJSON(filepath.Join(directory, f.Name()), &identity)
		if ok {
			key, _ := url.PathUnescape(escaped)
			given, listen, _ := strings.Cut(key, "@")
			owners[identity.Address] = Owner{Listen: listen, IsCluster: true, GivenName: given, ClusterName: identity.Name}
		}
	}
	return owners
}

func readJSON(path string, v any) bool {
	text, err := os.ReadFile(path)
	return err == nil && json.Unmarshal(text, v) == nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// JournalDirectory returns the directory of the journal that was last used at an address. If there
// is none, it returns a path that does not exist.
func JournalDirectory(base, address string) (string, error) {
	e, err := Choose(Query{Base: base, Addresses: []string{address}, NoGuess: true})
	return e.Journal(), err
}
