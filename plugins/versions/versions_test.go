package versions

import (
	"fmt"
	"testing"
)

// version has the settings and the checksums of the plugins a and b.
func version(settings, a, b string) *Version {
	return &Version{Settings: Settings{Digest: settings}, Files: map[string]File{"a": {Checksum: a}, "b": {Checksum: b}}}
}

type disk struct{ installed *Version }

func (d disk) Has(key string, f File) bool             { return d.installed.Files[key].Equal(f) }
func (d disk) Sends(_ map[string]File, id string) bool { return d.installed.Environment == id }

func isRejected(h *History, v *Version) bool { return h.IsRejected(v.Settings, disk{v}) }

func TestHistory_RejectsOnlyThatVeryVersion(t *testing.T) {
	var h History
	h.Promote(version("s1", "a1", "b1"))
	h.Reject(version("s2", "a2", "b1"))

	resized := version("s2", "a2", "b1")
	resized.Settings.Sizes = "more"
	if !isRejected(&h, resized) {
		t.Error("another size makes the rejected version start")
	}

	sent := version("s2", "a2", "b1")
	sent.Environment = "edited"
	for _, v := range []*Version{version("s1", "a1", "b1"), version("s3", "a2", "b1"), version("s2", "a3", "b1"), version("s2", "a2", "b2"), sent} {
		if isRejected(&h, v) {
			t.Errorf("%+v counts as rejected", v)
		}
	}

	if files := h.RejectedFiles(); len(files) != 1 || files[0].Checksum != "a2" {
		t.Errorf("the rejected files are %+v", files)
	}
}

func TestHistory_PromotionForgivesItsParts(t *testing.T) {
	var h History
	h.Promote(version("s1", "a1", "b1"))
	h.Reject(version("bad", "a2", "b1"))
	h.Reject(version("s1", "a1", "bad"))
	h.Promote(version("s1", "a2", "b1"))

	if files := h.RejectedFiles(); len(files) != 1 || files[0].Checksum != "bad" {
		t.Errorf("the rejected files are %+v", files)
	}
	if !isRejected(&h, version("bad", "a2", "b1")) || isRejected(&h, h.Accepted) {
		t.Errorf("the history is %+v", h)
	}
}

func TestHistory_RejectsSnapshot(t *testing.T) {
	var h History
	h.Promote(version("s", "a", "b"))
	edited := version("s", "a", "b")
	edited.Environment = "edited"

	h.Reject(version("s", "a", "b")) // as after a failed reload with --all
	h.Reject(edited)
	if !isRejected(&h, edited) || isRejected(&h, h.Accepted) {
		t.Errorf("the history is %+v", h)
	}
}

func TestHistory_PreviousIsAnotherVersion(t *testing.T) {
	var h History
	h.Promote(version("s1", "a", "b"))
	h.Promote(version("s2", "a", "b"))
	h.Promote(version("s2", "a", "b"))
	if h.Earlier[0].Settings.Digest != "s1" {
		t.Errorf("the previous version is %+v", h.Earlier[0])
	}

	resized := version("s2", "a", "b")
	resized.Settings.Sizes = "more"
	h.Promote(resized)
	if h.Earlier[0].Settings.Digest != "s2" {
		t.Errorf("after a resize, the previous version is %+v", h.Earlier[0])
	}
}

func TestHistory_IsBounded(t *testing.T) {
	var h History
	h.Promote(version("s", "a", "b"))
	for i := range 3 * maxRejected {
		h.Reject(version("s", fmt.Sprint(i/2), "b"))
	}

	if files := h.RejectedFiles(); len(files) != maxRejected || files[0].Checksum != fmt.Sprint(maxRejected/2) {
		t.Errorf("the rejected files are %+v", files)
	}
}

func TestFile_ComparesModulesThatBothKnow(t *testing.T) {
	class := func(modules map[string]Module) File { return File{Checksum: "class", Modules: modules} }
	late := class(map[string]Module{"late": {Checksum: "1"}})
	if !late.Equal(class(nil)) || late.Equal(class(map[string]Module{"late": {Checksum: "2"}})) {
		t.Error("a module that the setup imports is compared wrongly")
	}
}

func TestHistory_RevertGoesFurtherBackEachTime(t *testing.T) {
	var h History
	for i := range maxEarlier + 2 {
		h.Promote(version("s", fmt.Sprint(i), "b"))
	}

	for i := maxEarlier; i > 0; i-- {
		left, target := h.Accepted, h.Earlier[0]
		h.Revert(target, target)
		h.Revert(target, target) // a second request has arrived during the first
		if h.Accepted.Files["a"].Checksum != fmt.Sprint(i) || !isRejected(&h, left) {
			t.Fatalf("returned to %+v, want version %d; rejected: %+v", h.Accepted, i, h.Rejected)
		}
	}
	if len(h.Earlier) > 0 {
		t.Errorf("it could still return to %+v", h.Earlier[0])
	}
}
