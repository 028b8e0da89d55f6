import type { Target } from '../target.ts'
import { api } from './api.ts'
import { bundle } from './bundle.ts'
import { dns } from './dns.ts'
import { document } from './document.ts'
import { byteDelta, eventFrame, gossip, linkFrame } from './gossip.ts'
import { chunkIndex, chunkPatch, imageDescription, manifest, swarmMessage } from './images.ts'
import { auditMessage, evidenceBundle, keptReport } from './keep.ts'
import { ledgerOutcome, ledgerProposal, ledgerReply, ledgerRequest, ledgerValue } from './ledger.ts'
import { mdns } from './mdns.ts'
import { framing, handshake, linkOpen, rpc } from './network.ts'
import { ociDocument, ociRequest, pushMessage } from './oci.ts'
import { ociHttp } from './oci-http.ts'
import { indexDelta, patchMessage, patchWindow } from './patches.ts'
import { tagPatterns } from './patterns.ts'
import { answerBatch } from './queries.ts'
import { reach } from './relay.ts'
import { serfRpc } from './serf-rpc.ts'
import { statement } from './statement.ts'
import { tar } from './tar.ts'
import { token } from './token.ts'

/** Every decoder of untrusted input. Add new targets here. */
export const TARGETS: readonly Target[] = [
  ...[framing, handshake, linkOpen, linkFrame, eventFrame, gossip, rpc, mdns, reach, answerBatch],
  ...[statement, document, token],
  ...[ledgerValue, ledgerRequest, ledgerReply, ledgerProposal, ledgerOutcome],
  ...[swarmMessage, imageDescription, manifest, chunkIndex, chunkPatch, bundle, tar],
  ...[patchMessage, patchWindow, indexDelta, byteDelta],
  ...[ociRequest, ociDocument, ociHttp, pushMessage],
  ...[auditMessage, keptReport, evidenceBundle],
  ...[api, serfRpc, dns, tagPatterns],
]
