/** The first bytes of an ELF, Mach-O or PE file for each platform: its magic number and CPU type. */
const HEADERS: Readonly<Record<string, string>> = {
  'linux-x64': `7f454c46${'00'.repeat(14)}3e00`,
  'linux-arm64': `7f454c46${'00'.repeat(14)}b700`,
  'darwin-x64': 'cffaedfe07000001',
  'darwin-arm64': 'cffaedfe0c000001',
  'win-x64': `4d5a${'00'.repeat(58)}40000000504500006486`,
};

/** Returns bytes that are recognized as an executable for `platform`, but cannot run. */
export function fakeExecutable(platform: string, content: string = platform): Buffer {
  const header = HEADERS[platform];
  if (header === undefined) throw new Error(`unknown platform ${platform}`);
  return Buffer.concat([Buffer.from(header, 'hex'), Buffer.from(content)]);
}
