/** Maps paths in the data directory to a message that explains the effect of losing the file. The first match wins. */
const CONSEQUENCES: readonly (readonly [RegExp, string])[] = [
  [/^(format|accepts-releases|spare\/|state\/voted)/, 'it is rebuilt'],
  [/^state\/epoch/, "the node's start counter resumes from a number higher than any used before"],
  [/^state\/fleet/, 'this node is in no fleet until it joins again with a new invite'],
  [/^state\/ledger\//, 'this node does not vote in the affected group until the other voters have restored its state'],
  [/^state\/(revocations|documents\/|roll)/, "other members will send the file's content again"],
  [
    /^state\/voter-offers/,
    'this node lost its record of agreeing to become a voter, so it might be made a voter even after it leaves the fleet',
  ],
  [
    /^state\/handovers/,
    'while this file is damaged, this node cannot become a new voter; delete it only if the file "format" in the data directory contains 1',
  ],
  [/^state\/bootstrap/, 'if this node has not reached any member yet, run "fleetctl join" again'],
  [/^state\/peers/, 'the node waits for a member to dial it, unless it finds one by --join, mDNS or its invite'],
  [/^state\/time/, "the time used for expiry checks is recomputed from the host's clock and the signed policies"],
  [/^state\/tags/, 'the configured tags apply; repeat any changes made with "fleetctl tags"'],
  [/^state\/pins/, 'all image pins were lost; restore them with "fleetctl image pin"'],
  [/^state\/consent/, 'any consent to update this host was lost; give it again with "fleetctl node consent"'],
  [
    /^state\/(mark|run)-orders/,
    'this node refuses commands (such as drain, taint and run) that were signed before the daemon started; repeat any that are refused',
  ],
  [/^state\/handlers/, 'event handlers resume with the next user event'],
  [/^state\/drain/, "the host stays drained only if the group's ledger still lists its drain permit"],
  [/^state\/(reboot|boot|intent\/)/, 'the undrain hooks run, and the host returns to service'],
  [/^state\/local\//, 'the newest rollout plan with local coordination is applied again'],
  [
    /^events\//,
    'user events are fetched again from peers; they can be replayed, but are not delivered as new events, and clients may lose their place in the event stream',
  ],
  [/^(db|packs)\b/, 'images are fetched again from other members when they are needed'],
  [/^secrets\//, 'the secret is fetched again from the group'],
  [/^evidence\//, 'other members may hold a copy of this evidence bundle'],
  [/^audit\//, 'the audit log entries in this file are lost; see "fleetctl audit verify"'],
  [/^api-/, 'a new API certificate is made, and clients need its fingerprint from "fleetctl info"'],
  [/^layers\/.*\/slots\.json/, "the layer is installed again from its group's target image"],
  [
    /^layers\/.*\/instance\.json/,
    'if a replacement for this host was already launched, terminate the replacement manually',
  ],
  [
    /^layers\/.*\/machine\.json/,
    "fleetd treats the booted system as the host's original installation, and replaces it with the group's target image",
  ],
  [/^layers\/.*\/trial\.json/, 'the reboot count of a system update in progress restarts from zero'],
  [/^layers\/.*\/attempts\.json/, 'a system image that already failed on this host may be booted once more'],
  [/^layers\/.*\/step\.json/, 'an interrupted switch or undo command is not repeated; check which image the host runs'],
]

export const consequenceOf = (file: string, restored: boolean): string =>
  restored
    ? 'the file was restored from its spare copy'
    : (CONSEQUENCES.find(([pattern]) => pattern.test(file))?.[1] ?? "fleetd continues without the file's content")
