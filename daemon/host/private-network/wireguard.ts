import { spawn } from 'node:child_process'
import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import { subnetText } from '../../../protocol/input/ipv4.ts'
import { readIfThere, writeDurably } from '../../base/state/index.ts'
import { blockAt } from './addresses.ts'
import { uplinkMtu } from './routes.ts'
import { WIREGUARD_INTERFACE } from './rules.ts'
import { runTool, toolPath } from './tools.ts'

/** Keeps the mapping of a NAT open, so that the host behind it can be reached. */
const KEEPALIVE_S = 25
/** WireGuard renews a session every two minutes, and gives it up after three. */
const SESSION_MS = 180_000
/** How long an address gets for a handshake before the peer's next one is tried. */
const ATTEMPT_MS = 10_000
/** The headers of IPv6, UDP and WireGuard. */
const OVERHEAD_BYTES = 80
const ETHERNET_MTU = 1500
const PKCS8_PREFIX = Buffer.from('302e020100300506032b656e04220420', 'hex')
const NO_WIREGUARD =
  'the kernel has no WireGuard; load its module, or install wireguard-go and the current fleetd package, whose unit allows /dev/net/tun'

export interface WireGuardPeer {
  readonly key: string
  /** As `ADDRESS:PORT`, best first. */
  readonly endpoints: readonly string[]
  readonly blocks: readonly number[]
}

interface Attempt {
  readonly endpoints: readonly string[]
  readonly count: number
  readonly at: number
}

/** Returns the public key for the private key in `file`, which is created if it is missing or damaged. */
export async function openKey(file: string): Promise<string> {
  let secret = Buffer.from(String((await readIfThere(file)) ?? ''), 'base64')
  if (secret.length !== 32) {
    secret = randomBytes(32)
    await writeDurably(file, `${secret.toString('base64')}\n`)
  }
  const key = createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, secret]), format: 'der', type: 'pkcs8' })
  return createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(-32).toString('base64')
}

const hasUserspace = (): boolean =>
  existsSync('/dev/net/tun') &&
  toolPath()
    .split(':')
    .some(directory => existsSync(join(directory, 'wireguard-go')))

const succeeds = (work: Promise<unknown>): Promise<boolean> =>
  work.then(
    () => true,
    () => false,
  )
const hasLink = (): Promise<boolean> => succeeds(runTool('ip', ['link', 'show', 'dev', WIREGUARD_INTERFACE]))
const addKernelLink = (name: string): Promise<boolean> =>
  succeeds(runTool('ip', ['link', 'add', name, 'type', 'wireguard']))

/** Throws if this host cannot have a WireGuard interface. */
export async function verifyWireGuard(): Promise<void> {
  await runTool('wg', ['--version'])
  if (hasUserspace() || (await hasLink())) return
  const probe = `${WIREGUARD_INTERFACE}-try`
  if (!(await addKernelLink(probe))) throw new FleetError('refused', NO_WIREGUARD)
  await runTool('ip', ['link', 'del', probe])
}

export async function removeWireGuard(): Promise<void> {
  if (await hasLink()) await runTool('ip', ['link', 'del', WIREGUARD_INTERFACE])
}

export async function removeOtherPeers(peers: readonly WireGuardPeer[]): Promise<void> {
  if (!(await hasLink())) return
  const present = (await runTool('wg', ['show', WIREGUARD_INTERFACE, 'peers'])).split('\n')
  const others = present.filter(each => each !== '' && !peers.some(({ key }) => key === each))
  if (others.length > 0)
    await runTool('wg', ['set', WIREGUARD_INTERFACE, ...others.flatMap(key => ['peer', key, 'remove'])])
}

async function createLink(): Promise<void> {
  if (await addKernelLink(WIREGUARD_INTERFACE)) return
  if (!hasUserspace()) throw new FleetError('unavailable', NO_WIREGUARD)
  // It goes on in the background, and ends when its interface is deleted.
  const child = spawn('wireguard-go', [WIREGUARD_INTERFACE], {
    cwd: '/',
    env: { PATH: toolPath() },
    detached: true,
    stdio: 'ignore',
  })
  const [code] = await once(child, 'exit')
  if (code !== 0)
    throw new FleetError('unavailable', `wireguard-go cannot create ${WIREGUARD_INTERFACE} (exit ${code})`)
}

/** Keeps the interface and its peers as wanted. It changes only what differs, so sessions and roamed addresses stay. */
export class WireGuard {
  /** The interface's MTU, as of the last `apply`. */
  mtu = ETHERNET_MTU - OVERHEAD_BYTES
  private attempts = new Map<string, Attempt>()

  constructor(
    private readonly keyFile: string,
    private readonly config: { readonly port: number; readonly mtu?: number | undefined },
  ) {}

  async apply(publicKey: string, peers: readonly WireGuardPeer[]): Promise<void> {
    if (!(await hasLink())) await createLink()
    const dump = await runTool('wg', ['show', WIREGUARD_INTERFACE, 'dump'])
    const [[, ownKey, port] = [], ...rows] = dump
      .trim()
      .split('\n')
      .map(line => line.split('\t'))
    this.mtu = this.config.mtu ?? Math.min((await uplinkMtu()) ?? ETHERNET_MTU, ETHERNET_MTU) - OVERHEAD_BYTES
    await runTool('ip', ['link', 'set', WIREGUARD_INTERFACE, 'mtu', `${this.mtu}`, 'up'])
    const isSetUp = ownKey === publicKey && port === `${this.config.port}`
    const args = isSetUp ? [] : ['private-key', this.keyFile, 'listen-port', `${this.config.port}`]
    const present = new Map(
      rows.map(([key, , inUse, allowed, handshake]) => [
        key!,
        { inUse, allowed: allowed!, handshake: Number(handshake) },
      ]),
    )
    const wanted = new Set(peers.map(({ key }) => key))
    for (const key of present.keys()) if (!wanted.has(key)) args.push('peer', key, 'remove')
    const attempts = new Map<string, Attempt>()
    for (const peer of peers) {
      const { inUse, allowed = '', handshake = 0 } = present.get(peer.key) ?? {}
      const blocks = peer.blocks
        .map(block => subnetText(blockAt(block)))
        .sort()
        .join()
      const changes = allowed.split(',').sort().join() === blocks ? [] : ['allowed-ips', blocks]
      const endpoint = this.nextEndpoint(peer, Date.now() - handshake * 1000 < SESSION_MS ? inUse : undefined, attempts)
      // Turning the keepalive on sends a packet at once, which starts a handshake.
      if (endpoint !== undefined) changes.push('endpoint', endpoint, 'persistent-keepalive', 'off', 'peer', peer.key)
      if (changes.length > 0) args.push('peer', peer.key, ...changes, 'persistent-keepalive', `${KEEPALIVE_S}`)
    }
    if (args.length > 0) await runTool('wg', ['set', WIREGUARD_INTERFACE, ...args])
    this.attempts = attempts
  }

  /** Returns an address to try: the next one while there is no session, and the first one if the peer has moved. */
  private nextEndpoint(
    { key, endpoints }: WireGuardPeer,
    working: string | undefined,
    attempts: Map<string, Attempt>,
  ): string | undefined {
    const [last, now] = [this.attempts.get(key), performance.now()]
    const hasSession = working !== undefined
    const hasChanged = last !== undefined && last.endpoints.join() !== endpoints.join()
    const hasMoved = hasChanged && (!hasSession || (last.endpoints.includes(working) && !endpoints.includes(working)))
    const isDue = hasMoved || (!hasSession && (last === undefined || now - last.at >= ATTEMPT_MS))
    const count = hasMoved || hasSession ? 0 : (last?.count ?? 0)
    attempts.set(key, {
      endpoints,
      count: count + Number(isDue),
      at: isDue ? now : (last?.at ?? now),
    })
    return isDue ? endpoints[count % endpoints.length] : undefined
  }
}
