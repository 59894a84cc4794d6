/** The fields of a `Node` message that hold its self-reported labels. Release 0.8 sends some in `extendedLabels`. */
interface ReportedLabelFields {
  readonly reportedLabels?: { readonly pairs: readonly string[] } | undefined;
  readonly extendedLabels?: { readonly pairs: readonly string[] } | undefined;
}

export function encodeReportedLabels(pairs: readonly string[]): { reportedLabels?: { pairs: string[] } } {
  return pairs.length === 0 ? {} : { reportedLabels: { pairs: [...pairs] } };
}

export function listReportedLabels({ reportedLabels, extendedLabels }: ReportedLabelFields): string[] {
  return [...(reportedLabels?.pairs ?? []), ...(extendedLabels?.pairs ?? [])];
}
