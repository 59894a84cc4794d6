/** The flag and help text of `--json`. */
export const JSON_OPTION = ['--json', 'print as JSON'] as const;

export interface JsonFlag {
  readonly json?: boolean;
}

/** The property in which a decoded protobuf message keeps the fields that this release does not know. */
const UNKNOWN_FIELDS = '_unknownFields';

/** Formats the output of a command that was given `--json`. It prints 64-bit integers as strings. */
export function formatJsonOutput(value: object): string {
  return `${escapeJsonControls(JSON.stringify(value, toJsonValue, 2))}\n`;
}

/** Escapes the characters that JSON allows in a string, but that a terminal would act on. */
export function escapeJsonControls(json: string): string {
  return json.replace(
    /[\u007f-\u009f\u202a-\u202e\u2066-\u2069]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

function toJsonValue(key: string, value: unknown): unknown {
  if (key === UNKNOWN_FIELDS) return undefined;
  return typeof value === 'bigint' ? value.toString() : value;
}
