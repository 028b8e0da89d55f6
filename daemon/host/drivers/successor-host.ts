import { randomBytes } from 'node:crypto'
import { type Digest, FleetError, type Health, type NodeId } from '../../../protocol/index.ts'
import type { DriverInit, Succession } from './base-driver.ts'
import type { InstanceConfig } from './config.ts'
import { runInstallCommand } from './install-command.ts'
import type { InstanceFile } from './instance-record.ts'

/** How often the successor's health is polled. */
const POLL_INTERVAL_MS = 500

type SuccessorStatus = { node: NodeId | undefined; health: Health; reason: string }

/** Launches and watches this host's successor, then terminates either host. The caller must serialize the steps. */
export interface SuccessorHost {
  /** Launches a successor from the image unpacked in `cwd`. A repeated call uses the same host name. */
  launch(image: Digest, cwd: string): Promise<void>
  status(): SuccessorStatus | undefined
  /** Polls the successor's health, if a successor was launched. */
  watch(): void
  /** Terminates the successor. */
  abandon(host: string): Promise<void>
  /** Terminates this host. */
  retire(): Promise<void>
}

interface OldHost {
  readonly image: Digest | undefined
  readonly stopping: AbortSignal
  file(): InstanceFile
  environment(image: Digest | undefined): Record<string, string>
  onChange(): void
}

export function createSuccessorHost(config: InstanceConfig, init: DriverInit, old: OldHost): SuccessorHost {
  const { directory, layer, log } = init
  const { image: hostImage, file, environment, stopping, onChange } = old
  const succession = init.succession as Succession
  let timer: NodeJS.Timeout | undefined
  let lastReported = ''
  stopping.addEventListener('abort', () => clearInterval(timer))

  const successorStatus = (): SuccessorStatus | undefined => {
    const { launch } = file().get()
    if (launch === null) return undefined
    const { host, image } = launch
    const member = succession.find(host)
    if (member === undefined)
      return { node: undefined, health: 'unknown', reason: `the new host, ${host}, has not joined yet` }
    const { id: node, status } = member
    if (status !== 'alive') return { node, health: 'failing', reason: `the new host, ${host}, is ${status}` }
    const runs = member.layers.find(found => found.layer === layer)?.digest
    if (runs !== image)
      return {
        node,
        health: 'unknown',
        reason: `the new host, ${host}, has not yet reported image ${image.slice(0, 12)}${runs ? `; it runs ${runs.slice(0, 12)}` : ''}`,
      }
    const how = member.reason === '' ? `is ${member.health}` : `reports: ${member.reason}`
    return { node, health: member.health, reason: `the new host, ${host}, ${how}` }
  }

  const watch = (): void => {
    clearInterval(timer)
    if (file().get().launch !== null && !stopping.aborted)
      timer = setInterval(() => {
        const now = JSON.stringify(successorStatus())
        if (now === lastReported) return
        lastReported = now
        onChange()
      }, POLL_INTERVAL_MS)
    onChange()
  }

  const terminate = (host: string): Promise<void> => {
    const env = { ...environment(hostImage), FLEET_HOST: host }
    return runInstallCommand(config.terminate, { name: 'terminate', cwd: directory, log, env })
  }

  return {
    async launch(image, cwd) {
      const before = file().get().launch
      if (before !== null && before.image !== image)
        throw new FleetError(
          'refused',
          `cannot launch another replacement host: ${before.host} was already launched with a different image and must be terminated first`,
        )
      const host =
        before?.host ?? `${succession.name.replace(/-[0-9a-f]{6}$/, '').slice(0, 56)}-${randomBytes(3).toString('hex')}`
      if (before === null) await file().change(record => ({ ...record, launch: { host, image, drained: false } }))
      const replaces = succession.createToken({ host, image, previous: hostImage ?? null })
      const env = { ...environment(image), FLEET_HOST: host, FLEET_REPLACES: replaces, FLEET_DIRECTORY: cwd }
      await runInstallCommand(config.launch, { name: 'launch', cwd, log, env })
      log.info({ layer, host }, `layer ${layer}: launched host ${host} to replace this one`)
      watch()
    },
    status: successorStatus,
    watch,
    async abandon(host) {
      await terminate(host)
      succession.forget(host)
      await file().change(record => ({ ...record, launch: null }))
      watch()
    },
    retire: () => terminate(succession.name),
  }
}
