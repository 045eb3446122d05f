package ops

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// configUnits maps the suffix of a setting's name, such as .ms, to the unit of its value.
var configUnits = []struct {
	suffix, name string
	unit         time.Duration // 0 if the value is a size in bytes
}{
	{".ms", "milliseconds", time.Millisecond}, {".seconds", "seconds", time.Second}, {".minutes", "minutes", time.Minute},
	{".hours", "hours", time.Hour}, {".bytes", "bytes", 0}, {".buffer.size", "bytes", 0},
	{".bytes.per.second", "bytes per second", 0}, {".throttled.rate", "bytes per second", 0},
}

// ConvertToSettingUnit converts a duration such as 1h or a size such as 10MB to a number in the unit of the setting. Any other value
// is returned unchanged, for the broker to validate.
func ConvertToSettingUnit(key, value string) (string, error) {
	for _, u := range configUnits {
		if !strings.HasSuffix(key, u.suffix) {
			continue
		}
		if u.unit == 0 {
			if n, ok := ParseSize(value); ok {
				return strconv.FormatInt(n, 10), nil
			}
			return value, nil
		}
		d, ok := parseDuration(value)
		if !ok {
			return value, nil
		}
		if d%u.unit != 0 {
			return "", fmt.Errorf("%s=%s: the value must be a whole number of %s", key, value, u.name)
		}
		return strconv.FormatInt(int64(d/u.unit), 10), nil
	}
	return value, nil
}

// ConvertFromSettingUnit writes the number of a setting with the largest unit that keeps it exact, such as 30d or 100MB. Any
// other value is returned unchanged.
func ConvertFromSettingUnit(key, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n <= 0 {
		return value
	}
	units := []string{"d", "h", "m", "s"}
	if size, _ := ConvertToSettingUnit(key, "1KB"); size == "1024" {
		units = []string{"TB", "GB", "MB", "KB"}
	}
	for _, unit := range units {
		one, _ := ConvertToSettingUnit(key, "1"+unit)
		factor, err := strconv.ParseInt(one, 10, 64)
		if err != nil {
			continue
		}
		text := strconv.FormatInt(n/factor, 10) + unit
		if back, _ := ConvertToSettingUnit(key, text); back == value {
			return text
		}
	}
	return value
}

// DescribeSettingUnit says which values [ConvertToSettingUnit] reads for a setting. It returns "" if the setting has no unit.
func DescribeSettingUnit(key string) string {
	for _, u := range configUnits {
		switch {
		case !strings.HasSuffix(key, u.suffix):
		case u.unit == 0:
			return "a number of " + u.name + ", or a size such as 512KB, 100MB or 2GB"
		default:
			return "a number of " + u.name + ", or a duration such as 30m, 12h, 7d or 2w"
		}
	}
	return ""
}

// parseDuration parses a Go duration, optionally preceded by weeks and days: 7d, 1d12h, 2w. A unit is required.
func parseDuration(s string) (total time.Duration, ok bool) {
	for _, long := range []struct {
		letter string
		unit   time.Duration
	}{{"w", 7 * 24 * time.Hour}, {"d", 24 * time.Hour}} {
		number, rest, found := strings.Cut(s, long.letter)
		if !found {
			continue
		}
		n, err := strconv.ParseUint(number, 10, 32)
		if err != nil || n > uint64(math.MaxInt64/2/long.unit) {
			return 0, false
		}
		total += time.Duration(n) * long.unit
		if s = rest; s == "" {
			return total, true
		}
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < 0 || s == "0" || total+d < 0 {
		return 0, false
	}
	return total + d, true
}

// ParseSize reads a number of bytes with a unit: 10MB, 10MiB, 10Mi and 10m are the same. A fraction of a unit,
// such as 1.1MB, is rounded to whole bytes.
func ParseSize(s string) (int64, bool) {
	i := strings.IndexFunc(s, func(c rune) bool { return (c < '0' || c > '9') && c != '.' })
	if i <= 0 {
		return 0, false
	}
	n, err := strconv.ParseFloat(s[:i], 64)
	unit := strings.ToLower(strings.TrimSpace(s[i:]))
	if err != nil || unit == "" {
		return 0, false
	}
	power := strings.IndexByte("bkmgtp", unit[0])
	isMultiple := power > 0 && slices.Contains([]string{"", "b", "i", "ib"}, unit[1:])
	if unit != "b" && !isMultiple {
		return 0, false
	}
	n *= math.Pow(1024, float64(power))
	if isPartOfAByte := n != math.Trunc(n) && (power == 0 || n < 1); n >= math.MaxInt64 || isPartOfAByte {
		return 0, false
	}
	return int64(math.Round(n)), true
}

// WithReadableUnit appends a human-readable form to the numeric value of a setting: 604800000 (7d).
func WithReadableUnit(key, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n <= 0 {
		return value
	}
	for _, u := range configUnits {
		switch {
		case !strings.HasSuffix(key, u.suffix):
		case n == math.MaxInt64:
			return value + " (unlimited)"
		case u.unit == 0 && n >= 1024:
			return value + " (" + FormatSize(n) + ")"
		case u.unit == time.Millisecond && n >= 1000 && n < math.MaxInt64/int64(time.Millisecond):
			return value + " (" + FormatDuration(time.Duration(n)*time.Millisecond) + ")"
		}
	}
	return value
}

// FormatDuration writes a duration without the parts that are zero: 7d, 1h30m.
func FormatDuration(d time.Duration) string {
	days := d / (24 * time.Hour)
	d %= 24 * time.Hour
	s := ""
	if days > 0 {
		s = strconv.FormatInt(int64(days), 10) + "d"
	}
	if d == 0 && s != "" {
		return s
	}
	rest := d.String()
	if strings.HasSuffix(rest, "m0s") {
		rest = strings.TrimSuffix(rest, "0s")
	}
	if strings.HasSuffix(rest, "h0m") {
		rest = strings.TrimSuffix(rest, "0m")
	}
	return s + rest
}

// isByteRate reports whether the value of a quota is in bytes per second.
func isByteRate(key string) bool { return strings.HasSuffix(key, "_byte_rate") }

// ParseQuotaValue reads the value of a quota. A rate of bytes may have a unit, as in 10MB.
func ParseQuotaValue(key, text string) (float64, error) {
	if size, ok := ParseSize(text); ok && isByteRate(key) {
		return float64(size), nil
	}
	value, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(value) || math.IsInf(value, 0) {
		return 0, fmt.Errorf("%s=%s: the value is not a number; producer_byte_rate and consumer_byte_rate may be a size, such as 10MB", key, text)
	}
	return value, nil
}

// FormatQuotaValue writes the value of a quota, and a rate of bytes also with a unit.
func FormatQuotaValue(key string, value float64) string {
	text := strconv.FormatFloat(value, 'f', -1, 64)
	if isByteRate(key) {
		text += " (" + FormatSize(int64(value)) + "/s)"
	}
	return text
}
