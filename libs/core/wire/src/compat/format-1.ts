import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';

/**
 * A decoded message that may contain fields that only 0.1 sends. Their field numbers are now reserved, so the
 * decoder stores them as unknown fields, keyed by tag.
 */
interface Decoded {
  readonly _unknownFields?: { readonly [tag: number]: Uint8Array[] } | undefined;
}

function unknownField({ _unknownFields: fields }: Decoded, field: number): readonly Uint8Array[] {
  return fields?.[(field << 3) | WireType.LengthDelimited] ?? [];
}

/** Returns the `sources` of a 0.1 AddTokenRequest. Ignoring them would create a token that works from anywhere. */
export function format1TokenSources(request: Decoded): readonly string[] {
  return unknownField(request, 5).map((bytes) => new BinaryReader(bytes).string());
}

/** Whether an Open frame has the `proof` of a 0.1 client. */
export function isFormat1Open(open: Decoded): boolean {
  return unknownField(open, 6).length > 0;
}
