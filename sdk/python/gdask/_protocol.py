"""The version of gdask's protocol that this package speaks. Workers read it from here, whatever their release."""

VERSION = 2  # ProtocolVersion in sdk/wire/version.go
