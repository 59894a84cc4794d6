import { ScalarType } from '@bufbuild/protobuf';
import type { DescField } from '@bufbuild/protobuf';

/** The JSON type of a field that is not a message. An `int64` is written as a string, because it may exceed 2^53. */
export function getJsonType({ scalar }: DescField): 'string' | 'boolean' | 'integer' | 'int64' | 'number' {
  if (scalar === undefined || scalar === ScalarType.STRING || scalar === ScalarType.BYTES) return 'string';
  if (scalar === ScalarType.BOOL) return 'boolean';
  if (scalar === ScalarType.DOUBLE || scalar === ScalarType.FLOAT) return 'number';
  return ScalarType[scalar].endsWith('64') ? 'int64' : 'integer';
}
