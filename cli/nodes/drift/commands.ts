import { duration, reason } from '../../input/values.ts'
import type { Flag, Group, Spec } from '../../spec.ts'
import { REASON } from '../commands.ts'
import { divergence, drift, evidenceGet, evidenceList, hotfixList } from './show.ts'

const ttlFlag = (help: string): Flag => ({ flags: '--ttl <time>', help, parse: duration, required: true })
const LAYER: Flag = { flags: '--layer <layer>', help: 'the layer to change', required: true }

export const EVIDENCE: Group = {
  name: 'evidence',
  summary: 'Inspect diagnostics saved before a reinstall or rollback',
  commands: [
    {
      usage: 'list [node]',
      summary: 'List saved evidence, newest first (default: all nodes)',
      example: `fleetctl evidence list gamma
    each evidence bundle is stored on the node that it came from and on two others`,
      load: async () => evidenceList,
    },
    {
      usage: 'get <digest>',
      summary: 'Show saved evidence: file changes, exit status and last output',
      example: `fleetctl evidence get 1f0c9a
  fleetctl evidence get 1f0c9a --format json | jq -r '.evidence.drift.differences[0].content' | base64 -d`,
      load: async () => evidenceGet,
    },
  ],
}

export const HOTFIX: Group = {
  name: 'hotfix',
  summary: 'Allow temporary manual changes to a host',
  commands: [
    {
      usage: 'start <node>',
      summary: "Allow manual changes to a node's layer for a limited time",
      flags: [LAYER, ttlFlag('how long until the clean image is reinstalled (at most 7d)'), REASON],
      example: `fleetctl hotfix start gamma --layer app --ttl 4h --reason "price table, ticket 812"
    gamma is immediately tainted (marked for reinstall); to see its state, run: fleetctl drift gamma`,
      load: async () => (await import('../index.ts')).hotfix('hotfix'),
    },
    {
      usage: 'extend <node>',
      summary: 'Extend a hotfix',
      flags: [
        LAYER,
        ttlFlag('the new time limit, counted from now'),
        { flags: REASON.flags, help: REASON.help, parse: reason },
      ],
      example: 'fleetctl hotfix extend gamma --layer app --ttl 2h',
      load: async () => (await import('../index.ts')).hotfix('extend'),
    },
    {
      usage: 'clear <node>',
      summary: 'End a hotfix now and reinstall the clean image, within the disruption budget',
      flags: [LAYER],
      example: 'fleetctl hotfix clear gamma --layer app',
      load: async () => (await import('../index.ts')).hotfix('clear'),
    },
    {
      usage: 'list',
      summary: 'List the hotfixes in the fleet and when they expire',
      example: 'fleetctl hotfix list',
      load: async () => hotfixList,
    },
  ],
}

export const DRIFT: readonly Spec[] = [
  {
    usage: 'taint <node>',
    summary: 'Mark a node as untrusted, so that its images are reinstalled',
    flags: [{ flags: '--layer <layer>', help: 'only this layer (default: all)' }, REASON],
    example: `fleetctl taint gamma --reason "logged in during the incident"
    gamma is reinstalled as soon as the disruption budget allows; nothing else clears a taint`,
    load: async () => (await import('../index.ts')).taint,
  },
  {
    usage: 'divergence',
    summary: 'List the hosts that do not run their target image, and why',
    example: `fleetctl divergence
    exits with 1 if any host is listed; differences due to a rollout in progress do not count`,
    load: async () => divergence,
  },
  {
    usage: 'drift [node]',
    summary: "Compare a node's files with its images (default: this node)",
    flags: [{ flags: '--scan', help: 'scan now, instead of showing the last scan' }],
    example: `fleetctl drift gamma --scan
    exits with 1 if a layer differs, is tainted or could not be scanned`,
    load: async () => drift,
  },
]
