import { useContext, useState } from 'preact/hooks'
import { revisionOf } from '../../../../../../protocol/api/page-actions.ts'
import { isDerived, settingChanges } from '../../../../../../protocol/images/release-changes.ts'
import type { AppView, Manifest, RolloutHistory } from '../../../../../../protocol/index.ts'
import { Access } from '../../access.tsx'
import { isRollingOut } from '../../apps.ts'
import { bytesOf, printable, releaseOf, stampOf, whenOf } from '../../format.ts'
import { useAnswer, valueIn } from '../../live.ts'
import { Phase, Section } from '../../parts.tsx'
import { rolloutLink } from '../../route.ts'
import type { Controls } from './actions.tsx'
import { rollbackTo } from './proposals.ts'

/** How many releases are shown at first. Each needs its manifest. */
const SHOWN = 4

type Image = AppView['earlier'][number]
type Past = RolloutHistory['generations'][number]

interface Entry {
  readonly image: Image
  /** The release that ran before it. */
  readonly before: Image | undefined
  /** The rollout that brought it, if the ledger still has that. */
  readonly rollout: Past | undefined
}

/** Lists an app's releases, newest first: one that did not or has not yet become the target, the target, and older ones. */
function entriesOf({ app, target, stopped, rollout, earlier }: AppView, history: readonly Past[]): Entry[] {
  const current = stopped ?? target
  const completed = [current ?? [], earlier.filter(({ digest }) => digest !== current?.digest)].flat()
  const own = history.filter(({ layer }) => layer === app)
  // A restart or a change of scale rolls out the image that already runs.
  const arrivals = own
    .filter(({ phase }) => phase === 'done')
    .filter(({ image }, at, done) => image.digest !== done[at + 1]?.image.digest)
  const entries = completed.map((image, at) => ({
    image,
    before: completed[at + 1],
    rollout: arrivals.find(past => past.image.digest === image.digest),
  }))
  if (rollout === null || completed.some(({ digest }) => digest === rollout.image.digest)) return entries
  const newest = own.find(({ generation }) => generation === rollout.generation)
  return [{ image: rollout.image, before: completed[0], rollout: newest }, ...entries]
}

export function Releases({ app, controls }: { app: AppView; controls: Controls }) {
  const path = `v1/rollouts/${encodeURIComponent(app.group)}/history?${new URLSearchParams({ app: app.app })}`
  const history = valueIn(useAnswer<RolloutHistory>(path, undefined, { refreshOn: revisionOf(app) }))
  const [most, setMost] = useState(SHOWN)
  const entries = entriesOf(app, history?.generations ?? [])
  return (
    <Section title="Releases" aside={<a href={rolloutLink(app.group, app.app)}>newest rollout</a>}>
      {entries.length === 0 && <p class="quiet">No rollout has completed yet.</p>}
      <ol class="releases">
        {entries.slice(0, most).map(entry => (
          <Item key={entry.image.digest} app={app} entry={entry} controls={controls} />
        ))}
      </ol>
      {entries.length > most && (
        <button type="button" onClick={() => setMost(most + 2 * SHOWN)}>
          Show older releases
        </button>
      )}
    </Section>
  )
}

function Item({
  app,
  entry: { image, before, rollout },
  controls,
}: {
  app: AppView
  entry: Entry
  controls: Controls
}) {
  const { restriction } = useContext(Access)
  const name = releaseOf(app.app, image)
  const isCurrent = image.digest === (app.stopped ?? app.target)?.digest
  const unfinished = !isCurrent && image.digest === app.rollout?.image.digest ? app.rollout : undefined
  const canReturn = !isCurrent && unfinished === undefined && controls.mayAct && !isRollingOut(app)
  return (
    <li>
      <div>
        <b class="payload">{name}</b> {isCurrent && <span class="phase done">current</span>}
        {unfinished !== undefined && <Phase phase={unfinished.phase} />}
        {rollout !== undefined && (
          <div class="quiet" title={stampOf(rollout.at)}>
            {whenOf(rollout.at, Date.now())}
          </div>
        )}
      </div>
      <div class="changes">
        {unfinished?.reason && <p class="payload">{printable(unfinished.reason)}</p>}
        {before === undefined && <p class="quiet">The oldest release that is known.</p>}
        {before !== undefined && restriction === null && <Changes before={before} after={image} />}
      </div>
      {canReturn && (
        <button type="button" disabled={controls.isBusy} onClick={() => controls.propose(rollbackTo(app, image))}>
          Roll back to {name}
        </button>
      )}
    </li>
  )
}

function Changes({ before, after }: { before: Image; after: Image }) {
  const answers = [
    useAnswer<Manifest>(`v1/manifests/${before.digest}`),
    useAnswer<Manifest>(`v1/manifests/${after.digest}`),
  ]
  const refusal = answers.find(answer => answer.state === 'refused')
  if (refusal !== undefined) return <p class="quiet payload">What changed is unknown: {refusal.reason}.</p>
  const [from, to] = answers.map(valueIn)
  if (from === undefined || to === undefined) return <p class="quiet">Loading …</p>
  const changes = settingChanges(from, to).filter(change => !isDerived(change))
  const [was, is] = [from.provenance.appRevision ?? null, to.provenance.appRevision ?? null]
  if (was !== is) changes.unshift({ setting: 'revision', from: was, to: is })
  const sizes = [...new Set([from.size, to.size].map(bytesOf))].join(' → ')
  return (
    <ul>
      {from.index !== to.index && (
        <li>
          The files changed <span class="quiet">({sizes} in all)</span>
        </li>
      )}
      {from.index === to.index && changes.length === 0 && <li class="quiet">The same files and settings.</li>}
      {changes.map(change => (
        <li key={change.setting}>
          <code>
            {printable(change.setting)}: {change.from !== null && <del>{printable(change.from)}</del>}
            {change.from !== null && change.to !== null && ' → '}
            {change.to !== null && <ins>{printable(change.to)}</ins>}
          </code>
        </li>
      ))}
    </ul>
  )
}
