import { type Digest, type Health, INSTALLED_SYSTEM } from '../../../protocol/index.ts'
import { type HostCondition, type Intent, systemHealth } from '../../../rollout/index.ts'
import type { LayerInit } from './init.ts'

// Provides the replacement state machine's inputs for a system layer: one where switching images may reboot the host.

type Seen = { health: Health; reason: string }

export function conditionOf({ host, members }: LayerInit): HostCondition {
  const healthy = Object.entries(host.siblingsHealth()).filter(([, seen]) => seen?.health === 'passing')
  return { healthy: healthy.map(([name]) => name), hadPeers: members.hasPeers() }
}

/**
 * Returns the health by which a rollout judges the layer. If a successor host was launched, returns the successor's
 * health.
 */
export function judgedHealth({ driver, host }: LayerInit, intent: Intent | null): Seen {
  const own = driver.surge?.successor() ?? driver.judgedHealth?.() ?? driver.health()
  if (driver.system === undefined) return own
  // Assume that the host's original operating system is healthy if it is running. An `exec` layer runs its checks in an
  // image's slot directory, and the original system has none.
  const isUnchecked = driver.current().slot === undefined && driver.state().state === 'running'
  const system: Seen = isUnchecked ? { health: 'passing', reason: 'the originally installed system is running' } : own
  const whole = systemHealth(system, host.siblingsHealth(), intent)
  return whole.health === 'passing' && intent?.act === 'replace' && host.downtime.isQuiet()
    ? { health: 'unknown', reason: `the host is not back in service yet: ${host.downtime.waitingFor()}` }
    : whole
}

export const hadPeers = (intent: Intent | null): boolean =>
  intent?.act === 'replace' && intent.before?.hadPeers === true

/** If the boot loader has abandoned the trial boot of the image being installed, returns that image and the reason. */
export function endedTrial(
  { driver }: LayerInit,
  intent: Intent | null,
): { image: Digest; reason: string } | undefined {
  const report = driver.system?.report()
  return report?.state === 'failed' && intent?.act === 'replace' && intent.to !== INSTALLED_SYSTEM
    ? { image: intent.to, reason: report.reason }
    : undefined
}
