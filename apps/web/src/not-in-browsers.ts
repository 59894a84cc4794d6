/** Browser stubs for @grpc/grpc-js and node:util, which generated and shared code import. */
export function makeGenericClientConstructor(): undefined {
  return undefined;
}

export function styleText(_style: string, text: string): string {
  return text;
}
