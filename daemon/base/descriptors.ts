import { closeSync, openSync, readdirSync, readFileSync } from 'node:fs'

/** Whether an error says that this process or the host has no file descriptor left. */
export function isOutOfDescriptors(error: unknown): boolean {
  const { code, message } = (error ?? {}) as Partial<NodeJS.ErrnoException>
  // Match the message too: some Node.js errors, such as those of os.networkInterfaces, name the cause only there.
  return /\bE[MN]FILE\b|too many open files|system error 2[34]\b/i.test(`${code} ${message}`)
}

/** How many descriptors this process may have open. Infinite if that is unknown. */
function descriptorLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1] ?? Infinity)
  } catch {
    return Infinity
  }
}

/** Whether `count` more descriptors can be opened now. */
export function hasFreeDescriptors(count: number): boolean {
  const opened: number[] = []
  try {
    while (opened.length < count) opened.push(openSync('/dev/null', 'r'))
    return true
  } catch (error) {
    return !isOutOfDescriptors(error)
  } finally {
    for (const descriptor of opened) closeSync(descriptor)
  }
}

const O_CLOEXEC = 0o2000000

/** The open descriptors that a child process would inherit. */
export function inheritableDescriptors(): number[] {
  const isInheritable = (descriptor: number): boolean => {
    try {
      const flags = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'latin1'))?.[1] ?? '0'
      return (Number.parseInt(flags, 8) & O_CLOEXEC) === 0
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
      throw error
    }
  }
  return readdirSync('/proc/self/fd').map(Number).filter(isInheritable)
}

/**
 * The fraction of the file descriptor limit that one server's connections may use. The rest stays free for other work.
 */
const DESCRIPTOR_SHARE = 1 / 16
const MIN_CONNECTIONS = 8

export const connectionLimit = (wanted: number): number =>
  Math.min(wanted, Math.max(MIN_CONNECTIONS, Math.floor(descriptorLimit() * DESCRIPTOR_SHARE)))
