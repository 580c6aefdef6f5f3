#!/bin/sh
# Emulates squeue from Slurm 23.02 and later, which prints the exit code as CODE:SIGNAL
# instead of a wait(2) status, and reports a signal as the reason. The second, third and
# sixth fields must be State, exit_code and Reason. REAL_SQUEUE is the path of the
# installed squeue. Output from newer releases passes through unchanged.
output=$("$REAL_SQUEUE" "$@") || exit
[ -z "$output" ] || printf '%s\n' "$output" | awk -F'|' -v OFS='|' '
	$3 ~ /^-?[0-9]+$/ {
		signal = $3 % 128
		code = int($3 / 256)
		if ($3 < 0) $3 = ""
		else if (signal > 0) $3 = "0:" signal
		else $3 = code ":0"
		if ($6 == "JobLaunchFailure" && signal > 0) $6 = "RaisedSignal:" signal "(Signal " signal ")"
	}
	{ print }'
