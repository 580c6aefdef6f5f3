package delivery

import (
	"bytes"
	"compress/zlib"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

func FuzzPiece(f *testing.F) {
	var deflated bytes.Buffer
	w := zlib.NewWriter(&deflated)
	_, _ = w.Write([]byte("piece"))
	_ = w.Close()

	f.Add(deflated.Bytes(), Zlib)
	f.Add(Compress([]byte("piece")), "")
	f.Add([]byte("\x80\x80\x80\x80\x04"), "") // announces 1 GiB

	f.Fuzz(func(t *testing.T, data []byte, encoding string) {
		const forOnePiece = PieceSize / 64 // as an input size, this allows for a piece and its copies
		testalloc.Check(t, len(data)+forOnePiece, func() { _, _ = (&Upload{Data: data, Encoding: encoding}).Piece() })
	})
}
