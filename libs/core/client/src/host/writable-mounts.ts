/** Lets a sandboxed service that started on a read-only disk write again after the repair, as in deploy/systemd. */

/**
 * Returns the last command of a unit's start. The sandbox mounts the state directory with the flags of the host's mount,
 * and `mount -o remount,rw` on the host does not reach that copy. The command therefore clears the copy's read-only flag
 * in each process of the unit. It does so only if the file system itself is read-only, so it permits no write before
 * the repair, and a directory that was bound read-only on purpose stays so.
 *
 * @param directory The state directory, in /var/lib. That of a dynamic user is really in /var/lib/private.
 */
export function renderWritableMounts(directory: string): string {
  const mounts = `^${directory.replace('/var/lib/', '/var/lib/(private/)?')}(/p1)? ro(,|$$)`;
  const processes = 'grep -ls "/%n$$" /proc/[0-9]*/cgroup | cut -d/ -f3 | grep -vx $$$$';
  const remount = `findmnt -N $$pid -rno TARGET,FS-OPTIONS 2>/dev/null | grep -E "${mounts}" | cut -d" " -f1 | xargs -rn1 mount -inN $$pid -o remount,bind,rw`;
  // A process with threads, such as the one that jemalloc starts, cannot enter another mount namespace.
  return `# After a start on a read-only disk, the sandbox's mounts would stay read-only when the disk is repaired.
ExecStartPost=-+/bin/sh -c 'unset LD_PRELOAD; [ -w ${directory} ] || for pid in $$(${processes}); do ${remount}; done'`;
}
