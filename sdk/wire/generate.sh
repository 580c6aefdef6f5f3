#!/bin/sh
# Generates the msgpack code of the message structs in $1.go and makes it read
# fields as Python writes them (see msgpack.go), which the generator has no option for.
set -eu
out="$1_gen.go"
msgp -io=false -tests=false -file "$1.go" -o "$out" >/dev/null
sed -i.bak \
	-e 's/\(\.Program, bts, err = \)msgp\.ReadStringBytes(/\1readSharedText(/' \
	-e 's/msgp\.ReadStringBytes(/readText(/' \
	-e 's/msgp\.ReadFloat64Bytes(/readNumber(/' \
	-e 's/msgp\.ReadInt64Bytes(/readInt64(/' \
	-e 's/msgp\.ReadIntBytes(/readInt(/' \
	-e 's/msgp\.ReadBoolBytes(/readBool(/' \
	-e 's/msgp\.ReadBytesBytes(/readBytes(/' \
	-e 's/msgp\.ReadArrayHeaderBytes(/readListHeader(/' \
	-e 's/msgp\.Skip(/skip(/' \
	-e 's/msgp\.Require(b, z\.Msgsize())/b/' "$out"
rm "$out.bak"
chmod 644 "$out"
