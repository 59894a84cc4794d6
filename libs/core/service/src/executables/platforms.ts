/** Platforms for which executables are built, named as in Node.js downloads. */
export const EXECUTABLE_PLATFORMS = ['linux-x64', 'linux-arm64', 'darwin-arm64', 'darwin-x64', 'win-x64'] as const;
export type ExecutablePlatform = (typeof EXECUTABLE_PLATFORMS)[number];

/** Node.js needs libatomic.so.1, which a small Linux system may lack. The text is safe between quotes in sh and Ruby. */
export const LIBATOMIC_REMEDY = 'install the package libatomic1 (Debian, Ubuntu, SUSE) or libatomic (Fedora, RHEL)';

/** Returns the platform of this process, or undefined if no executable is built for it. */
export function ownExecutablePlatform(): ExecutablePlatform | undefined {
  const name = `${process.platform === 'win32' ? 'win' : process.platform}-${process.arch}`;
  return EXECUTABLE_PLATFORMS.find((platform) => platform === name);
}

/** Returns the name under which a release publishes a platform's executable, such as `xylem-1.2.0-win-x64.gz`. */
export function releaseFileName(version: string, platform: ExecutablePlatform, extension: '' | '.gz' | '.zip'): string {
  return `xylem-${version}-${platform}${extension}`;
}

/** Returns the platform of the executable that starts with `header`, or undefined if it is not a supported one. */
export function detectExecutablePlatform(header: Buffer): ExecutablePlatform | undefined {
  const has = (offset: number, hex: string): boolean => header.toString('hex', offset, offset + hex.length / 2) === hex;
  // Each format has a magic number and a field for the CPU type.
  if (has(0, '7f454c46')) return has(18, '3e00') ? 'linux-x64' : has(18, 'b700') ? 'linux-arm64' : undefined;
  if (has(0, 'cffaedfe07000001')) return 'darwin-x64';
  if (has(0, 'cffaedfe0c000001')) return 'darwin-arm64';
  const isPortableExecutable = has(0, '4d5a') && header.length >= 64;
  return isPortableExecutable && has(header.readUInt32LE(0x3c), '504500006486') ? 'win-x64' : undefined;
}
