import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { addressOf, allSeeAlive, hostsOn, on } from '../../netns/support.ts'
import { type CtlResult, type Daemon, type DaemonOptions, type Sandbox, sandbox } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'
import { createWorld, type Host } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'

/** The default link rate in each direction. It is slow enough for a test to act during a transfer. */
export const RATE = '32mbit'

/** Hosts n0, n1, ... on one LAN behind slow links, with a daemon on each. */
export interface Site {
  readonly box: Sandbox
  readonly hosts: readonly Host[]
  /** The running daemons. A test that restarts a daemon must update this list. */
  readonly daemons: Daemon[]
  /** Builds an image of kind `file` on a daemon, and returns its digest. */
  build(at: number, name: string, content: Uint8Array): Promise<string>
  /** Kills a daemon and waits for it to exit. */
  kill(at: number): Promise<void>
  revive(at: number): Promise<Daemon>
  /** Partitions the two lists of hosts from each other. */
  part(some: readonly number[], others: readonly number[]): void
  /** Heals the partition. */
  heal(): void
  close(): Promise<void>
}

export async function createSite(
  count: number,
  options: (index: number) => Partial<DaemonOptions> = () => ({}),
): Promise<Site> {
  const world = createWorld()
  const box = await sandbox()
  const close = async (): Promise<void> => {
    await box.close()
    world.close()
  }
  try {
    const hosts = hostsOn(world, world.lan(), count)
    for (const host of hosts) host.rateBothWays('eth0', RATE)
    const daemons = await box.fleet(count, index => ({ ...on(hosts[index]!), ...options(index) }))
    await allSeeAlive(daemons)
    return {
      box,
      hosts,
      daemons,
      async build(at, name, content) {
        const file = join(box.dir, `${name}.bin`)
        writeFileSync(file, content)
        const what = ['--name', name, '--version', '1', '--kind', 'file']
        return (await daemons[at]!.json<{ digest: string }>('--timeout', '120s', 'image', 'build', file, ...what))
          .digest
      },
      async kill(at) {
        daemons[at]!.kill('SIGKILL')
        await daemons[at]!.exited()
      },
      async revive(at) {
        daemons[at] = await daemons[at]!.restart()
        return daemons[at]!
      },
      part(some, others) {
        for (const [mine, theirs] of [
          [some, others],
          [others, some],
        ] as const)
          for (const index of mine) hosts[index]!.deafTo(...theirs.map(addressOf))
      },
      heal() {
        for (const host of hosts) host.hearAll()
      },
      close,
    }
  } catch (error) {
    await close()
    throw error
  }
}

export const noise = (mib: number): Buffer => randomBytes(mib * 2 ** 20)

/**
 * Fetches an image through the API, and returns a result like fleetctl's. Avoids fleetctl itself because on a busy
 * machine its processes start seconds apart, so one receiver could finish before another begins.
 */
export async function fetchImage(daemon: Daemon, image: string): Promise<Pick<CtlResult, 'code' | 'stderr'>> {
  try {
    const { body } = await fetchFrom(daemon.socket, `/v1/images/${image}/fetch`, 'POST')
    return { code: /^event: result$/m.test(body) ? 0 : 1, stderr: body.slice(-500) }
  } catch (error) {
    return { code: 8, stderr: (error as Error).message }
  }
}

export interface Held {
  readonly digest: string
  readonly size: number
  readonly chunks: number
  readonly held: number
}

/**
 * Returns a daemon's download progress for an image, or undefined if the image is unknown. Calls the API directly,
 * because fleetctl is slow to start.
 */
export async function heldOf(daemon: Daemon, image: string): Promise<Held | undefined> {
  const { images } = JSON.parse((await fetchFrom(daemon.socket, '/v1/images')).body) as { images: Held[] }
  return images.find(({ digest }) => digest === image)
}

/** Waits until a daemon has this fraction of an image's chunks. */
export function toHold(daemon: Daemon, image: string, part: number, seconds = 120): Promise<Held> {
  let seen: Held | undefined
  return eventually(
    `${daemon.name} to have ${part} of image ${image.slice(0, 12)}`,
    async () => {
      seen = await heldOf(daemon, image)
      return seen !== undefined && seen.held >= seen.chunks * part && seen
    },
    { seconds, everyMs: 20, seen: () => seen },
  )
}

/** Runs `fleetctl image verify` and returns the exit code, which is 0 if every chunk is present and intact. */
export const verify = async (daemon: Daemon, image: string): Promise<number> =>
  (await daemon.ctl('--timeout', '120s', 'image', 'verify', image)).code

/** Returns the number of bytes of an image that the daemon has received from peers since the daemon started. */
export async function receivedOf(daemon: Daemon, image: string): Promise<number> {
  const { peers } = await daemon.json<{ peers: { bytes: number }[] }>('--timeout', '60s', 'image', 'peers', image)
  return peers.reduce((sum, { bytes }) => sum + bytes, 0)
}
