/** The executables that a root proxy offers for download. */
export interface DownloadOffer {
  /** The root proxy's own executable, uncompressed. Null if the root proxy does not run as a single executable. */
  readonly program: { readonly path: string; readonly platform: string; readonly sha256: string } | null;
  readonly downloads?: Downloads;
}

export interface Downloads {
  /** The path below which the install scripts and the files are served. */
  readonly path: string;
  /** The SHA-256 of each install script. */
  readonly scripts: Readonly<Record<'install.sh' | 'install.ps1', string>>;
  /** One executable per platform. If `path` ends in `.gz`, `size` and `sha256` describe the decompressed file. */
  readonly executables: readonly {
    /** Operating system and architecture, such as `linux-x64`. */
    readonly platform: string;
    readonly version: string;
    readonly size: number;
    readonly sha256: string;
    readonly path: string;
  }[];
}
