# Runs a Slurm cluster from the slurm.conf in the current directory until stdin is closed.
# The arguments are the node names. Prints "ready" once all nodes can accept jobs, and
# removes the directory on exit.
set -u
dir=$PWD
export SLURM_CONF=$dir/slurm.conf
(umask 077 && head -c 128 /dev/urandom >key)
mkdir state

# slurmd loads a cgroup plugin even if nothing uses it, and can then need systemd. Releases before 24.05 cannot disable it.
year=$(slurmd -V | sed 's/.* //; s/\..*//')
[ "$year" -lt 24 ] || echo CgroupPlugin=disabled >cgroup.conf

munged --foreground --force --key-file="$dir/key" --socket="$dir/munge" --pid-file="$dir/munged.pid" --seed-file="$dir/seed" \
	--log-file="$dir/munged.log" </dev/null >munged.out 2>&1 &
daemons=$!
until [ -S munge ] || ! kill -0 "$daemons"; do sleep 0.02; done
slurmctld -D -c </dev/null >controller.out 2>&1 &
daemons="$! $daemons"
for node; do
	slurmd -D -N "$node" </dev/null >"$node.out" 2>&1 &
	daemons="$! $daemons"
done

report_ready() {
	until [ "$(sinfo --noheader --Node --partition=main --format=%t 2>/dev/null | grep -c idle)" = $# ]; do sleep 0.05; done
	echo ready
}
report_ready "$@" &
waiting=$!
read -r _

kill $waiting 2>/dev/null
kill -CONT $daemons 2>/dev/null # a test may have suspended some daemons
scancel --user="$(id -u)" 2>/dev/null
for _ in $(seq 100); do # wait for jobs, whose processes would outlive the daemons
	[ -n "$(squeue --noheader --states=running,completing 2>/dev/null)" ] || break
	sleep 0.1
done
# slurmd can ignore SIGTERM forever if its node was set down during a job launch. The daemons have
# no state worth saving.
kill -KILL $daemons 2>/dev/null
wait 2>/dev/null
cd /

# A slurmstepd outlives its slurmd, and waits indefinitely for the controller. Only this cluster's processes work
# in its directory.
while steps=$(find /proc/[0-9]*/cwd -maxdepth 0 -lname "$dir" 2>/dev/null | cut -d/ -f3) && [ -n "$steps" ]; do
	for step in $steps; do
		kill -KILL "$step" $(cat /proc/"$step"/task/*/children 2>/dev/null) 2>/dev/null
	done
	sleep 0.02
done
rm -rf "$dir"
