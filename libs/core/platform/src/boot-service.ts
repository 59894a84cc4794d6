/** A service that starts `xylem` at boot and restarts it after it exits. */
export interface BootService {
  /** The absolute path of the program, followed by its arguments. */
  readonly command: readonly string[];
  readonly description: string;
  /**
   * The service's directory, an immediate child of the system's state directory. Its base name determines the service's
   * name.
   */
  readonly directory: string;
  /** Whether the service runs as root or SYSTEM rather than under the unprivileged service account. */
  readonly isPrivileged?: boolean;
}

/** Manages services with launchd or Task Scheduler. A service is identified by its directory. */
export interface BootServiceManager {
  /** What this system calls such a service, such as `launchd daemon`. */
  readonly kind: string;
  /** The account that the services run as. */
  readonly account: string;
  name(directory: string): string;
  /** Returns the reason why a service cannot run these program files, or undefined if it can. */
  findProgramObstacle(files: readonly string[]): string | undefined;
  /** Returns the path from which a service runs `program`. If the two paths differ, `install` copies the program. */
  installedProgram(program: string): string;
  /** Returns the directories of the installed services, including directories that no longer exist. */
  listDirectories(): readonly string[];
  /** Installs or updates a service, without starting it now. */
  install(service: BootService): Promise<void>;
  /** Stops an installed service if it is running, and then starts it. */
  restart(directory: string): Promise<void>;
  /** Stops and removes a service, and keeps its directory. */
  remove(directory: string): Promise<void>;
  /** Returns the command with which an administrator starts or restarts the service. */
  restartCommand(directory: string): string;
  logFile(directory: string): string;
}

export function escapeXmlText(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}
