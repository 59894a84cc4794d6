/** Describes the executable that a root proxy offers for download. */
export interface OwnProgram {
  readonly path: string;
  /** `linux-x64` */
  readonly platform: string;
  readonly sha256: string;
}
