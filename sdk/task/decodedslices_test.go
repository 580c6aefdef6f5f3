package task

import (
	"reflect"
	"testing"
)

// Tasks that share an input would otherwise append into the same memory.
func TestDecodeValue_LeavesNoSpareCapacity(t *testing.T) {
	encoded, err := EncodeLarge(make([]int16, 5))
	if err != nil {
		t.Fatal(err)
	}

	decoded, err := DecodeValue(encoded, reflect.TypeFor[[]int16]())
	if numbers, _ := decoded.([]int16); err != nil || cap(numbers) != 5 {
		t.Errorf("got a capacity of %d, %v", cap(numbers), err)
	}
}
