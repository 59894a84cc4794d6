/** Excel reads a CSV file as UTF-8 only if it starts with a byte order mark. */
const BYTE_ORDER_MARK = '\uFEFF';

/** Offers text as a download named `<name>.<extension>`. */
export function saveFile(name: string, extension: 'csv' | 'jsonl', pieces: Iterable<string | Blob>): void {
  const [start, type] = extension === 'csv' ? [BYTE_ORDER_MARK, 'text/csv'] : ['', 'application/jsonl'];
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([start, ...pieces], { type }));
  link.download = `${name}.${extension}`;
  link.click();
  URL.revokeObjectURL(link.href);
}
