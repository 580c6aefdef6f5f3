package message

import (
	"encoding/json"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestJSON_NonstandardKeysAndNumbers(t *testing.T) {
	o := wire.Opaque{Raw: []byte("\x82\x92\xa1x\x01\x02\xa1k\xcb\x7f\xf0\x00\x00\x00\x00\x00\x00")}
	body, err := json.Marshal(JSONValue(&o))
	if err != nil || string(body) != `{"('x', 1)":2,"k":"+Inf"}` {
		t.Errorf("%s %v", body, err)
	}
}

func TestJSON_HidesSecrets(t *testing.T) {
	inner := wire.Opaque{Raw: []byte("\x82\xa8password\xa1p\xa4user\xa1u")}
	body, err := json.Marshal(OrderedMap{{"api_key", "k"}, {"extra", &inner}})
	if err != nil || string(body) != `{"api_key":"\u003credacted\u003e","extra":{"password":"\u003credacted\u003e","user":"u"}}` {
		t.Errorf("%s %v", body, err)
	}
}
