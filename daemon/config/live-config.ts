import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import * as z from 'zod'
import {
  assertHostTags,
  basicTagsOf,
  decode,
  encode,
  extendedTagsOf,
  FleetError,
  fields,
  type InviteToken,
} from '../../protocol/index.ts'
import { createListeners } from '../base/listeners.ts'
import type { DataDir } from '../base/state/index.ts'
import type { LabelBinder } from '../cluster/join.ts'
import type { MemberDirectory } from '../cluster/members/directory.ts'
import { applyInviteLabels, type NodeLabels, type Trust } from '../cluster/trust/index.ts'
import { changedTags } from './reload.ts'
import { type Config, DEFAULT_LABELS } from './schema.ts'

type Tags = Readonly<Record<string, string>>
type TagStore = Pick<DataDir, 'readFile' | 'writeDurably'>

const TAGS_FILE = 'tags'
/**
 * Tags with extended keys such as `aws:zone` are stored in this separate file, so that fleetd 0.1 can still read the
 * `tags` file after a downgrade.
 */
const EXTENDED_TAGS_FILE = 'tags-extended'
/** A tags file holds two sets: the tags configured when it was saved, and those tags with run-time changes applied. */
const tagsFileSchema = z.tuple([fields.tags, fields.tags])

/** What can change while the daemon runs: the reloadable settings and this node's labels. */
export interface LiveConfig extends LabelBinder {
  /** The configuration as last reloaded. */
  settings(): Config
  labels(): NodeLabels
  /** Like `labels`, but also usable before the node has rejoined its fleet: it predicts the labels after the join. */
  expectedLabels(): Promise<NodeLabels>
  /** Applies the RELOADABLE settings. Throws `unauthorized` if the invite forbids a tag. */
  reload(next: Config): void
  onReload(listener: (next: Config) => void): void
  /** Replaces this node's tags. The change survives restarts. Throws `unauthorized` if the invite forbids the tags. */
  changeTags(tags: Tags): Promise<void>
  onTagsChanged(listener: () => void): void
}

export function createLiveConfig(
  config: Config,
  init: { readonly store: TagStore; readonly trust: Trust; readonly directory: MemberDirectory; readonly log: Logger },
): LiveConfig {
  const { store, trust, directory, log } = init
  const reloads = createListeners<[Config]>()
  const tagChanges = createListeners<[]>()
  let settings = config
  let labels = configuredLabels(config)
  const boundWith = (tags: Tags): NodeLabels => trust.bound({ ...labels, tags }, DEFAULT_LABELS)

  return {
    settings: () => settings,
    labels: () => labels,
    async expectedLabels() {
      if (directory.members() !== undefined || trust.authority() === undefined) return labels
      return boundWith(await loadTags(store, labels.tags))
    },
    assertAllowedBy: token => void labelsUnder(token, labels),
    async bind(check) {
      const tags = await loadTags(store, labels.tags)
      const bound = boundWith(tags)
      const conflict = tagConflict(tags, bound.tags)
      if (conflict !== undefined) log.warn(conflict)
      await check(bound)
      labels = bound
      return bound
    },
    reload(next) {
      const members = directory.members()
      const tags = changedTags(settings.tag, next.tag, members?.record().tags ?? labels.tags)
      // Validate the tags before applying anything, so that a refused reload changes nothing.
      const bound = trust.authority() === undefined ? { ...labels, tags } : boundWith(tags)
      assertNoConflict(tags, bound.tags)
      if (!isDeepStrictEqual(settings.tag, next.tag)) {
        members?.changeRecord({ tags: bound.tags })
        labels = bound
        tagChanges.emit()
        loadTags(store, next.tag).catch(error =>
          log.warn({ err: error }, 'failed to store the reloaded tags; the tags may change when fleetd restarts'),
        )
      }
      reloads.emit(next)
      settings = next
    },
    onReload: reloads.subscribe,
    async changeTags(tags) {
      directory.members()!.changeRecord({ tags })
      labels = { ...labels, tags }
      tagChanges.emit()
      await saveTags(store, settings.tag, tags)
    },
    onTagsChanged: tagChanges.subscribe,
  }
}

export const configuredLabels = (config: Config): NodeLabels => ({
  class: config.class,
  group: config.group,
  zone: config.zone,
  tags: config.tag,
})

/**
 * Returns the labels that a new host would have after joining with `token`. Throws `unauthorized` if the invite forbids
 * a configured label.
 */
export function labelsUnder(token: InviteToken, configured: NodeLabels): NodeLabels {
  const bound = applyInviteLabels(token.invite.body, configured, DEFAULT_LABELS)
  assertNoConflict(configured.tags, bound.tags)
  assertHostTags(bound.tags)
  return bound
}

/**
 * Loads this node's tags. A value set at run time is kept until the same tag changes in the configuration. Throws
 * `corrupt` if the stored tags are invalid.
 */
async function loadTags(store: TagStore, configured: Tags): Promise<Tags> {
  const basic = await readTags(store, TAGS_FILE)
  if (basic === undefined) return configured
  const extended = await readTags(store, EXTENDED_TAGS_FILE)
  const configuredBefore = { ...basic[0], ...extended?.[0] }
  const tags = changedTags(configuredBefore, configured, { ...basic[1], ...extended?.[1] })
  if (isDeepStrictEqual(configuredBefore, configured)) return tags
  assertHostTags(tags)
  // Save the merged tags. Otherwise, if a configuration change overrode a tag set at run time, reverting that change
  // would bring the old tag back.
  await saveTags(store, configured, tags)
  return tags
}

async function readTags(store: TagStore, file: string): Promise<[Tags, Tags] | undefined> {
  const bytes = await store.readFile(file)
  return bytes && tagsFileSchema.parse(decode(bytes, Number.MAX_SAFE_INTEGER))
}

/** Saves both tag files. The writes are queued together, so concurrent changes reach each file in the same order. */
async function saveTags(store: TagStore, configured: Tags, tags: Tags): Promise<void> {
  await Promise.all([
    store.writeDurably(TAGS_FILE, encode([basicTagsOf(configured), basicTagsOf(tags)])),
    store.writeDurably(EXTENDED_TAGS_FILE, encode([extendedTagsOf(configured), extendedTagsOf(tags)])),
  ])
}

/** Describes the first configured tag that the invite sets to a different value. */
function tagConflict(configured: Tags, bound: Tags): string | undefined {
  const key = Object.keys(configured).find(name => bound[name] !== configured[name])
  if (key === undefined) return undefined
  return `tag ${key}=${configured[key]} is configured, but this host's invite has ${key}=${bound[key]}, which takes precedence; remove the tag from the configuration, or ask for another invite`
}

function assertNoConflict(configured: Tags, bound: Tags): void {
  const conflict = tagConflict(configured, bound)
  if (conflict !== undefined) throw new FleetError('unauthorized', conflict)
}
