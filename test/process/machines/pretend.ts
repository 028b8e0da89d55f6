import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, vi } from 'vitest'
import type { RolloutStatusView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { freePort } from '../../support/ports.ts'
import { type Fault, PretendDisk, type Slot, writeSystem } from '../../support/pretend-disk.ts'
import { deployOf, POLL } from '../apps/support.ts'
import { expectExit, untilAlive } from '../deploy/fleet.ts'

// Runs real daemons on simulated machines. Each simulated boot creates new namespaces, with a new boot id and kernel
// command line.

/**
 * Selects how the machine's system layer is configured. `script` is an `exec` layer as written for fleetd 0.2; such a
 * layer cannot identify the booted image. `serf` is like `commands`, but sets Serf's `leave_on_terminate` and stops the
 * daemon cleanly on reboot.
 */
export type Kind = 'systemd-boot' | 'commands' | 'serf' | 'exec' | 'script'

function layerOf(kind: Kind, disk: PretendDisk): object {
  const at = disk.directory
  const reboot = `touch ${at}/reboot`
  const checks = [{ name: 'system', exec: `! grep -q unhealthy ${at}/running`, interval: '300ms', timeout: '20s' }]
  const machine = { driver: 'machine', slots: [`${at}/a`, `${at}/b`], reboot, checks }
  if (kind === 'systemd-boot') return { ...machine, bootPartition: disk.esp }
  const makeDefault = `echo $FLEET_SLOT > ${at}/default; rm -f ${at}/next`
  if (kind === 'commands' || kind === 'serf')
    return {
      ...machine,
      boot: {
        booted: `cat ${at}/slot`,
        try: `echo $FLEET_SLOT > ${at}/next`,
        tried: `test -e ${at}/next && echo no || echo yes`,
        commit: makeDefault,
        back: makeDefault,
      },
    }
  const booted = `cat ${at}/$(cat ${at}/slot).image 2>/dev/null || true`
  const begin = `if [ "$(${booted})" = "$FLEET_IMAGE" ]; then cp ${at}/slot ${at}/default; exit; fi; other=$(tr ab ba < ${at}/slot)`
  const end = `echo $other > ${at}/next; ${reboot}; sleep 600`
  return {
    driver: 'exec',
    checks,
    ...(kind === 'exec' && { booted }),
    switch: `${begin}; cat root.img > ${at}/$other; echo $FLEET_IMAGE > ${at}/$other.image; ${end}`,
    undo: `${begin}; ${end}`,
  }
}

export class PretendMachine {
  /** The name of every system that has booted, oldest first. */
  readonly boots: string[] = []
  readonly disk: PretendDisk
  daemon!: Daemon
  /** True from the start of a reboot until the new daemon is ready. */
  isDown = true
  /** Whether a reboot starts the running system again without the boot loader, as kexec does. */
  skipsBootLoader = false
  private isOff = false
  private life: Promise<void> | undefined
  private byHand: Slot | undefined

  constructor(
    private readonly box: Sandbox,
    readonly name: string,
    private readonly kind: Kind,
  ) {
    this.disk = new PretendDisk(join(box.dir, `${name}-disk`))
  }

  async start(invite: string, onDown: () => void): Promise<void> {
    const port = await freePort()
    await this.boot(invite, port)
    this.life = (async () => {
      while (!this.isOff) {
        await sleep(50)
        if (!existsSync(this.disk.path('reboot'))) continue
        this.isDown = true
        onDown()
        if (this.kind === 'serf') process.kill(this.innerPid(), 'SIGTERM')
        else this.daemon.kill('SIGKILL')
        await this.daemon.exited()
        await this.boot(invite, port)
      }
    })()
    this.life.catch(() => undefined)
  }

  /** Power-cycles the machine and waits for it to boot. `slot` simulates a choice in the boot menu. */
  async reset(slot?: Slot): Promise<void> {
    const before = this.boots.length
    this.byHand = slot
    writeFileSync(this.disk.path('reboot'), '')
    await vi.waitUntil(() => this.boots.length > before && !this.isDown, POLL)
  }

  slot(): Slot {
    return readFileSync(this.disk.path('slot'), 'utf8') as Slot
  }

  async stop(): Promise<void> {
    this.isOff = true
    await this.life
  }

  /**
   * Returns the pid of the daemon inside `unshare`. Signals must go to this pid, as `unshare` does not forward them.
   */
  private innerPid(): number {
    const { pid } = this.daemon.process
    return Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'))
  }

  private chooseSystem(): { slot: Slot; options: string } {
    const { disk, byHand } = this
    this.byHand = undefined
    if (this.skipsBootLoader) return { slot: this.slot(), options: readFileSync(disk.path('cmdline'), 'utf8') }
    if (byHand !== undefined) writeFileSync(disk.path('next'), byHand)
    return this.kind === 'systemd-boot' ? disk.bootByEntries(byHand && `fleetd-${byHand}`) : disk.bootByVariables()
  }

  private async boot(invite: string, port: number): Promise<void> {
    const { disk } = this
    rmSync(disk.path('reboot'), { force: true })
    const { slot, options } = this.chooseSystem()
    const system = disk.systemIn(slot)
    this.boots.push(system.name)
    if (this.boots.length > 40) throw new Error(`${this.name} is in a boot loop: ${this.boots}`)
    if (system.fault === 'panic' || system.fault === 'no-fleetd') return this.boot(invite, port)
    const files = { slot, cmdline: options, 'boot-id': randomUUID(), running: JSON.stringify(system) }
    for (const [name, content] of Object.entries(files)) writeFileSync(disk.path(name), content)
    const isCutOff = system.fault === 'no-network'
    const setUp = [
      `mount --bind ${disk.path('cmdline')} /proc/cmdline`,
      `mount --bind ${disk.path('boot-id')} /proc/sys/kernel/random/boot_id`,
      'mount -t tmpfs run /run',
      `cp ${disk.path('running')} /run/system`,
      ...(isCutOff ? ['ip link set lo up'] : []),
      'exec "$@"',
    ]
    const namespaces = ['--pid', '--fork', '--kill-child', '--mount-proc', ...(isCutOff ? ['--net'] : [])]
    if (this.kind === 'serf') {
      const settings = { leave_on_terminate: true, rpc_addr: `127.0.0.1:${await freePort()}` }
      writeFileSync(disk.path('serf.json'), JSON.stringify(settings))
    }
    this.daemon = await this.box.start({
      ...(this.kind === 'serf' && { serfFlags: ['-config-file', disk.path('serf.json')] }),
      name: this.name,
      group: 'web',
      port,
      join: [invite],
      flags: ['--tag', `host=${this.name}`],
      layers: { os: layerOf(this.kind, disk) },
      within: ['unshare', ...namespaces, 'sh', '-ec', setUp.join('; '), 'sh'],
    })
    this.isDown = false
  }
}

/** Starts an operator's daemon in group ops, and machines m0, m1, ... in group web that run the app `shop`. */
export async function machineFleet(kind: Kind, count: number) {
  const box = await sandbox()
  const ops = await box.start({ name: 'ops', group: 'ops', init: true })
  const { token } = await ops.json<{ token: string }>('invite', '--ttl', '1h')
  const machines = Array.from({ length: count }, (_, index) => new PretendMachine(box, `m${index}`, kind))
  const fleet = {
    box,
    ops,
    machines: machines as [PretendMachine, ...PretendMachine[]],
    mostDown: 0,
    async build(name: string, fault?: Fault, parts?: Parameters<typeof writeSystem>[2]) {
      const directory = writeSystem(join(box.dir, 'systems', name), { name, fault }, parts)
      expectExit(await ops.ctl('image', 'build', directory, '--name', 'os', '--version', name), 0)
    },
    start: (name: string, ...flags: string[]) =>
      ops.ctl(
        'rollout',
        'start',
        '--group',
        'web',
        '--layer',
        'os',
        '--image',
        `os:${name}`,
        '--min-healthy',
        '300ms',
        ...flags,
      ),
    /** Builds and rolls out a system image. Uses a short deadline if `fault` can be detected only by a timeout. */
    async rollOut(name: string, fault?: Fault, ...flags: string[]) {
      await fleet.build(name, fault)
      const isSlowToFail = fault === 'no-network' || fault === 'breaks-app' || fault === 'unhealthy'
      return fleet.start(name, '--deadline', isSlowToFail ? '8s' : '90s', ...flags)
    },
    status: (): Promise<RolloutStatusView> => getJson(ops, '/v1/rollouts/web?app=os'),
    // Uses `vi.waitFor`, because the global `expect.poll` throws once another concurrent test has ended.
    until: (status: object) =>
      vi.waitFor(async () => expect(await fleet.status()).toMatchObject(status), { ...POLL, timeout: 120_000 }),
    async close() {
      try {
        await Promise.all(machines.map(machine => machine.stop()))
      } finally {
        await box.close()
      }
    },
  }
  const countDown = () => {
    fleet.mostDown = Math.max(fleet.mostDown, machines.filter(({ isDown }) => isDown).length)
  }
  await Promise.all(machines.map(machine => machine.start(token, countDown)))
  await untilAlive(ops, count + 1)
  const check = '! grep -q breaks-app /run/system'
  const hooks = { drain: 'echo drain >> "$FLEET_DATA/hooks"', undrain: 'sleep 1; echo undrain >> "$FLEET_DATA/hooks"' }
  expectExit(
    await ops.ctl(...deployOf(box, 'shop', 'v1', { check, hooks, rollout: { maxUnavailable: count > 2 ? 2 : 1 } })),
    0,
  )
  return fleet
}

export type MachineFleet = Awaited<ReturnType<typeof machineFleet>>
