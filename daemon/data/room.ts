// Copies of data leave the disk its reserve, since a full disk would fail the apps.
import { statfs } from 'node:fs/promises'
import { FleetError } from '../../protocol/index.ts'
import { inBytes } from '../../rollout/index.ts'
import type { DataContext } from './context.ts'
import { run } from './programs.ts'

const MIB = 1024 * 1024
const WATCH_EVERY_MS = 50

export interface Room {
  readonly reserveBytes: number
  /** The free space beyond the reserve, which may be negative. */
  readonly spareBytes: number
}

export async function roomAt({ limits }: Pick<DataContext, 'limits'>, path: string): Promise<Room> {
  const { bavail, blocks, bsize } = await statfs(path)
  const reserveBytes = inBytes(limits().minFree, blocks * bsize)
  return { reserveBytes, spareBytes: bavail * bsize - reserveBytes }
}

const mib = (bytes: number): string => `${Math.max(0, Math.ceil(bytes / MIB))} MiB`

export const diskIsFull = ({ hostName }: Pick<DataContext, 'hostName'>): FleetError =>
  new FleetError('no-space', `the disk of ${hostName} is down to the space that --min-free reserves; free some space`)

export async function assertRoom(context: DataContext, path: string, bytes: number): Promise<void> {
  const { spareBytes } = await roomAt(context, path)
  if (bytes > spareBytes)
    throw new FleetError(
      'no-space',
      `it needs ${mib(bytes)}, and the disk of ${context.hostName} has ${mib(spareBytes)} beyond what --min-free reserves; free some space`,
    )
}

/** Stops `work`, and throws `no-space`, if the reserve is reached. `onUse` gets how far the free space has dropped. */
export async function whileThereIsRoom<T>(
  context: DataContext,
  { path, signal, onUse }: { readonly path: string; readonly signal: AbortSignal; onUse?(bytes: number): void },
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { spareBytes: atFirst } = await roomAt(context, path)
  if (atFirst <= 0) throw diskIsFull(context)
  const full = new AbortController()
  const look = async (): Promise<void> => {
    const { spareBytes } = await roomAt(context, path)
    onUse?.(Math.max(0, atFirst - spareBytes))
    if (spareBytes <= 0) full.abort(diskIsFull(context))
  }
  const timer = setInterval(() => void look().catch(() => undefined), WATCH_EVERY_MS)
  try {
    return await work(AbortSignal.any([signal, full.signal]))
  } finally {
    clearInterval(timer)
  }
}

export async function diskUse(path: string, signal: AbortSignal): Promise<number> {
  let kibibytes = 0
  // It also fails if a file vanishes while it looks.
  await run({ name: 'du', command: ['du', '-sk', '--', path], signal }, line => {
    kibibytes ||= Number.parseInt(line, 10)
  }).catch(() => undefined)
  return 1024 * kibibytes
}
