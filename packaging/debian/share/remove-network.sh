# Defines remove_network for set-mode, postrm and uninstall. Call it as "remove_network || true", once the daemon has stopped.

# Removes an engine's networks of fleetd, with fleetd's containers on them. Other containers are only disconnected.
remove_engine_networks() {
	command -v "$1" >/dev/null || return 0
	if ! networks=$(timeout 60 "$1" network ls --format '{{.Name}}' 2>/dev/null); then
		echo "fleetd: cannot list the networks of $1; once it runs, remove any containers and networks named fleetd-*" >&2
		return 0
	fi
	for network in $(echo "$networks" | grep -Ex 'fleetd(-[0-9]+){4}'); do
		for container in $("$1" ps --all --filter "network=$network" --format '{{.Names}}'); do
			case $container in
			fleetd-*)
				"$1" stop "$container"
				"$1" rm --force --volumes "$container" 2>/dev/null
				;;
			*) "$1" network disconnect --force "$network" "$container" ;;
			esac
		done
		# A container that was started with --rm may still be removing itself.
		"$1" network rm "$network" 2>/dev/null || { sleep 2 && "$1" network rm "$network"; }
	done >/dev/null
}

# Deletes the bridges that an engine has left in this host's blocks, which cuts off their containers.
remove_bridges() {
	for block in $(ip -4 route show proto 194 type unreachable | cut -d ' ' -f 2); do
		for bridge in $(ip -4 -brief address show type bridge to "$block" | cut -d ' ' -f 1); do
			ip link delete dev "$bridge" || return 1
		done
	done
}

remove_iptables_rules() {
	for chain in INPUT FORWARD DOCKER-USER; do
		while "$1" -w 60 -D $chain -m mark --mark 0x1000000/0x1000000 -j ACCEPT 2>/dev/null; do :; done
	done
}

# The rules go last, and only once nothing is left that they protect. A step that fails does not stop the others.
remove_network() {
	# A chroot shares the network of its host, whose fleetd is another one.
	if [ -n "${DPKG_ROOT-}" ] || ischroot --default-true 2>/dev/null; then return 0; fi
	remove_engine_networks podman
	remove_engine_networks docker
	for link in fleetd-wg fleetd-wg-try; do ip link delete dev $link 2>/dev/null; done
	rm -f /run/wireguard/fleetd-wg.sock
	remove_iptables_rules iptables-nft
	# Asking iptables-legacy would load its modules on a host that does not use it.
	if grep -qsx filter /proc/net/ip_tables_names; then remove_iptables_rules iptables-legacy; fi
	nft delete table inet fleetd 2>/dev/null
	if command -v ip >/dev/null; then
		if ! remove_bridges; then
			echo 'fleetd: keeping the nftables table "ip fleetd" until the next boot, because containers still use it' >&2
			return
		fi
		ip -4 route flush proto 194
		ip -4 address flush dev lo label lo:fleetd
	fi
	# The guard's table goes with the process that owns it.
	for group in $(nft list table ip fleetd-guard 2>/dev/null | sed -n 's/.*"process group \([0-9]*\),.*/\1/p'); do
		kill -KILL "-$group"
	done
	nft delete table ip fleetd 2>/dev/null
}
