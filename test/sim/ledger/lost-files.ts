import { kill } from './hosts.ts'
import type { Host, World } from './types.ts'

// Deletes voters' ledger files or restores them from snapshots, within the limits of docs/internals/threat-model.md.

/** The minimum downtime of a voter that lost its state, long enough for its in-flight proposals to end. */
const MIN_DOWN_MS = 2_000

export function loseFiles(world: World): void {
  const { random, agenda } = world
  for (let losses = 1 + random.int(2); losses > 0; losses--) {
    const host = random.pick(world.all.slice(0, world.schedule.voters))!
    const takenAt = world.now + random.int(1_500)
    agenda.add(takenAt, () => {
      const snapshot = host.disk
      const lose = random.int(3) === 0 ? () => loseFile(world, host) : () => restore(world, host, snapshot)
      agenda.add(takenAt + random.int(2_000), lose)
    })
  }
}

function loseFile(world: World, host: Host): void {
  if (!host.alive || host.disk === null || world.all.some(({ recall }) => recall.forgotten !== undefined)) return
  world.tally['file-lost'] += 1
  if (world.broken !== 'loss-unnoticed') host.recall.lostUpTo = host.disk.first.epoch
  host.disk = null
  stop(world, host)
}

function restore(world: World, host: Host, snapshot: Host['disk']): void {
  const hasLoss = ({ recall }: Host): boolean => recall.forgotten !== undefined || recall.lostUpTo > 0
  if (!host.alive || host.disk === null || host.disk === snapshot || world.all.some(hasLoss)) return
  world.tally['directory-restored'] += 1
  host.recall.forgotten = host.disk
  host.disk = snapshot
  stop(world, host)
}

/**
 * Kills the voter. Sometimes also isolates the most up-to-date remaining voter, which makes it hardest for the killed
 * voter to catch up.
 */
function stop(world: World, host: Host): void {
  kill(world, host, MIN_DOWN_MS)
  const [best] = world.all
    .filter(other => other !== host && other.disk !== null)
    .sort((a, b) => b.disk!.value.version - a.disk!.value.version)
  if (best === undefined || world.random.int(2) === 0) return
  world.tally.isolated += 1
  world.sides = new Map([[best.node, 1]])
}
